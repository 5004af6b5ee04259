//! Watches the copies in one member, and makes them equal to the plans.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use kube::{
    Api,
    api::{ApiResource, ListParams, Patch, PatchParams},
};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use trireme_controlloop::{ControllerError, Next, error::is_conflict, run_workers};

use crate::{
    cache::{Cache, CacheEvent},
    key::{Key, Kind},
    objects::{MemberCluster, RecordedKind},
    retention::is_never_deleted,
    state::{Federation, INITIAL_LIST_TIMEOUT, Session, Wanted},
    writer::WriteError,
};

const WORKERS: usize = 8;
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often an object of somebody else is read again. No watch shows when it goes.
const FOREIGN_INTERVAL: Duration = Duration::from_secs(15);
/// How often the watched kinds are checked without a change of the rules.
const KINDS_INTERVAL: Duration = Duration::from_secs(2);
/// A kind stays recorded for this long after its last Placement, as a create may still be on its way.
const UNUSED_KIND_TIME: Duration = Duration::from_secs(60);

pub async fn run(federation: Arc<Federation>, session: Arc<Session>) {
    let reconcile = {
        let federation = federation.clone();
        let session = session.clone();
        move |key| reconcile(federation.clone(), session.clone(), key)
    };
    tokio::join!(
        follow_kinds(&federation, &session),
        run_workers(session.queue.clone(), WORKERS, session.stop.clone(), reconcile)
    );
}

/// Watches the kinds of the rules, and the kinds of which the member may still have copies.
async fn follow_kinds(federation: &Arc<Federation>, session: &Session) {
    let mut rules = federation.rules.subscribe();
    let recorded = federation.cluster(&session.member).map(|cluster| cluster.status.kinds.clone()).unwrap_or_default();
    let mut written: BTreeMap<Kind, ApiResource> =
        recorded.iter().map(RecordedKind::resource).map(|it| (Kind::of(&it), it)).collect();
    let mut last_used: HashMap<Kind, Instant> = written.keys().map(|kind| (kind.clone(), Instant::now())).collect();
    loop {
        let mut kinds = written.clone();
        for (kind, served) in rules.borrow_and_update().iter().flat_map(|rules| &rules.kinds) {
            kinds.insert(kind.clone(), served.resource.clone());
            last_used.insert(kind.clone(), Instant::now());
        }
        kinds.retain(|kind, _| last_used[kind].elapsed() < UNUSED_KIND_TIME || may_have_copies(session, kind));
        // No copy is written before its kind is recorded.
        if kinds == written || record(federation, session, &kinds).await {
            written = kinds;
            watch_only(federation, session, &written);
        }
        tokio::select! {
            _ = rules.changed() => {}
            () = sleep(KINDS_INTERVAL) => {}
        }
    }
}

fn may_have_copies(session: &Session, kind: &Kind) -> bool {
    !is_never_deleted(kind) && session.cache(kind).is_none_or(|it| !it.keys().is_empty())
}

async fn record(federation: &Federation, session: &Session, kinds: &BTreeMap<Kind, ApiResource>) -> bool {
    let kinds: Vec<RecordedKind> = kinds.values().map(RecordedKind::of).collect();
    let clusters: Api<MemberCluster> = Api::all(federation.config.client.clone());
    let patch = Patch::Merge(json!({ "status": { "kinds": kinds } }));
    let written = clusters.patch_status(&session.member, &PatchParams::default(), &patch).await;
    written
        .inspect_err(|error| tracing::warn!(member = session.member, %error, "failed to record a member's kinds; retrying"))
        .is_ok()
}

fn watch_only(federation: &Arc<Federation>, session: &Session, kinds: &BTreeMap<Kind, ApiResource>) {
    let mut caches = session.copies.write();
    caches.retain(|kind, cache| kinds.get(kind) == Some(&cache.resource));
    for (kind, resource) in kinds {
        caches.entry(kind.clone()).or_insert_with(|| watch(federation, session, resource.clone()));
    }
}

fn watch(federation: &Arc<Federation>, session: &Session, resource: ApiResource) -> Arc<Cache> {
    let kind = Kind::of(&resource);
    let own = ListParams::default().labels(&federation.copy_marks.selector());
    let queue = session.queue.clone();
    // The federation owns this cache.
    let federation = Arc::downgrade(federation);
    Cache::start(&session.client, resource, "", own, move |event| {
        let Some(federation) = federation.upgrade() else { return };
        let key = |object| Key { kind: kind.clone(), object };
        let keys: Vec<Key> = match event {
            CacheEvent::Changed(object) => vec![key(object)],
            CacheEvent::Listed(objects) => {
                let plans = federation.plans.read();
                objects.into_iter().map(key).chain(plans.keys().filter(|planned| planned.kind == kind).cloned()).collect()
            }
        };
        for key in keys {
            queue.add(key.clone());
            federation.queue.add(key);
        }
    })
}

async fn reconcile(federation: Arc<Federation>, session: Arc<Session>, key: Key) -> Result<Next, ControllerError> {
    let plan = federation.plan(&key);
    let wanted = Wanted::in_member(plan.as_deref(), &session.member);
    let Some(cache) = session.cache(&key.kind) else {
        // If the list never comes, the report must say so.
        federation.report_needed.notify_one();
        return Ok(match wanted {
            Wanted::Untouched => Next::Done,
            Wanted::Deleted | Wanted::Copy(_) => Next::After(INITIAL_LIST_TIMEOUT),
        });
    };
    let current = session.copy_in(&cache, &key);
    let writer = &session.copy_writer;
    let writing = async {
        match (wanted, &current) {
            (Wanted::Copy(wanted), _) => writer.converge(&cache.resource, current.as_deref(), wanted).await,
            (Wanted::Deleted, Some(current)) => writer.delete(&cache.resource, &current.metadata).await,
            (Wanted::Deleted, None) | (Wanted::Untouched, _) => {
                writer.forget(&key);
                Ok(())
            }
        }
    };
    let (problem, next) = match timeout(WRITE_TIMEOUT, writing).await {
        Ok(Ok(())) => (None, Next::Done),
        Ok(Err(WriteError::Api(error))) if is_conflict(&error) => return Ok(Next::Retry),
        Ok(Err(error @ WriteError::Foreign)) => (Some(error.to_string()), Next::After(FOREIGN_INTERVAL)),
        Ok(Err(error)) => (Some(error.to_string()), Next::Retry),
        Err(_) => (Some(format!("no response within {} s", WRITE_TIMEOUT.as_secs())), Next::Retry),
    };
    let before = match &problem {
        Some(problem) => session.problems.lock().insert(key.clone(), problem.clone()),
        None => session.problems.lock().remove(&key),
    };
    if before != problem {
        federation.report_needed.notify_one();
        if let Some(problem) = problem {
            tracing::warn!(member = session.member, object = %key, problem, "failed to write a copy; retrying");
        }
    }
    Ok(next)
}
