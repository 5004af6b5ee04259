//! Counts what each namespace with a quota uses. This gives new quotas their status, and releases the usage of deleted objects
//! and finished pods.
//!
//! Invariant: a count never loses a charge. It uses caches that are at least as new as the quota, and it is only written if the
//! quota is unchanged.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    mem,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use jiff::Timestamp;
use trireme_kinds::{
    builtin::quota::{
        accounting::{self, Total},
        extended,
        usage::{self, DEVICE_CLAIMS, Usage},
    },
    names::BuiltIn,
    registry::{Part, Scope},
    status::{Reason, Status},
};
use trireme_schema::json::Json;
use trireme_storage::model::Revision;

use super::changes::Changes;
use crate::{
    ApiServer,
    caller::context::RequestContext,
    limits::work_pool::run_blocking,
    objects::{
        Objects,
        cache::{CachedObject, Snapshot},
        keys::object_path,
        metadata,
        target::{Current, WriteTarget},
    },
    write::{Modification, Plan, PlanError, Write, phases::plan_update},
};

/// How often the counted objects are checked for changes. A change of a quota ends the wait after the shorter time.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const SHORTEST_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A pod that is being deleted stops counting at some time, without any change.
const EXPIRY_CHECK_SECONDS: i64 = 10;

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let context = &context.for_loop("resourcequota-controller");
    let Some(cache) = server.objects.cache_of(BuiltIn::ResourceQuotas) else { return };
    let mut changes = Changes::all(cache.clone());
    let mut counters = HashMap::<Arc<str>, Counter>::new();
    loop {
        tokio::select! {
            () = changes.wait() => {}
            () = tokio::time::sleep(CHECK_INTERVAL), if !counters.is_empty() => {}
        }
        let quotas = changes.objects();
        counters.retain(|path, _| quotas.contains_key(path));
        for quota in quotas.values() {
            let namespace = quota.namespace().map(str::to_owned);
            let name = quota.name().to_owned();
            let write = Write::own(&server.writer, context, WriteTarget { resource: cache.resource().clone(), namespace, name });
            counters.entry(quota.path.clone()).or_default().update(&write, quota).await;
            tokio::task::consume_budget().await;
        }
        tokio::time::sleep(SHORTEST_CHECK_INTERVAL).await;
    }
}

/// The objects of a resource such as `deployments.apps`; `None` if no such namespaced resource is served.
fn snapshot(objects: &Objects, resource: &str) -> Option<Snapshot> {
    let (plural, group) = resource.split_once('.').unwrap_or((resource, "core"));
    let cache = objects.caches().catalogue().cache_of_segment(&format!("{group}/{plural}"))?.clone();
    let is_counted = cache.resource().scope == Scope::Namespaced && cache.resource().qualified_plural() == resource;
    is_counted.then(|| cache.snapshot(objects.caches().applied()))
}

fn snapshot_of(objects: &Objects, resource: BuiltIn) -> Option<Snapshot> {
    Some(objects.cache_of(resource)?.snapshot(objects.caches().applied()))
}

fn classes_revision(objects: &Objects) -> Option<Revision> {
    snapshot_of(objects, BuiltIn::DeviceClasses).map(|classes| classes.since)
}

/// What decides how much the ResourceClaims add to extended resources.
struct DeviceUse {
    claims: Snapshot,
    classes: Snapshot,
    pods: Snapshot,
}

impl DeviceUse {
    fn read(objects: &Objects) -> Option<Self> {
        Some(Self {
            claims: snapshot_of(objects, BuiltIn::ResourceClaims)?,
            classes: snapshot_of(objects, BuiltIn::DeviceClasses)?,
            pods: snapshot_of(objects, BuiltIn::Pods)?,
        })
    }

    /// The requests of a pod cover one claim: the one in its status, or the first one while the status has none.
    fn add_to(&self, total: &mut Total, namespace: Option<&str>, now: Timestamp) {
        let mut covered_pods = HashSet::new();
        for cached in self.claims.iter(namespace, None) {
            let claim = cached.value();
            let pod = extended::pod_of(&claim).and_then(|(name, uid)| {
                let pod = self.pods.objects.get(object_path(namespace, name).as_str())?.value();
                let is_named =
                    pod.at("status.extendedResourceClaimStatus.resourceClaimName").as_str().is_none_or(|it| it == cached.name());
                (pod.at("metadata.uid") == uid && is_named && covered_pods.insert(uid.to_owned())).then_some(pod)
            });
            let class = |name: &str| self.classes.objects.get(name).map(|class| class.value());
            total.add(&extended::usage(&Usage::of(DEVICE_CLAIMS, &claim, now), class, pod.as_ref(), now));
        }
    }
}

/// Keeps the status of one quota.
#[derive(Default)]
struct Counter {
    /// The quota's revision at the last successful count.
    revision: Revision,
    /// The revision of the DeviceClasses, which name extended resources.
    classes_revision: Option<Revision>,
    tallies: BTreeMap<String, Tally>,
}

impl Counter {
    async fn update(&mut self, write: &Write<'_>, quota: &CachedObject) {
        let now = write.objects().now();
        let is_current = |(resource, tally): (&String, &mut Tally)| {
            tally.is_current(snapshot(write.objects(), resource), quota.namespace(), now)
        };
        let is_same = self.revision == quota.revision && self.classes_revision == classes_revision(write.objects());
        if is_same && self.tallies.iter_mut().all(is_current) {
            return;
        }
        let Some(status) = write.run(self).await.err().filter(|status| !status.is_not_found()) else { return };
        tracing::warn!(quota = &*quota.path, error = status.message, "failed to update the status of a quota");
        // A status that is too large or invalid stays so until something changes.
        if !matches!(status.reason, Reason::RequestEntityTooLarge | Reason::Invalid) {
            self.revision = Revision::default();
        }
    }
}

#[async_trait]
impl Modification for Counter {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let objects = write.objects();
        let current = current.ok_or_else(|| write.target.not_found())?;
        objects.caches().wait_for(current.revision).await.map_err(|_| Status::unavailable("the watch cache is behind"))?;
        let mut quota = current.value.clone();
        let namespace = write.target.namespace.clone();
        let now = objects.now();
        let inputs: Vec<_> =
            accounting::consumers(&quota).into_iter().map(|name| (name.to_owned(), snapshot(objects, name))).collect();
        let classes_revision = classes_revision(objects);
        let limits_devices = quota.at("spec.hard").entries().any(|(name, _)| extended::may_limit_devices(name));
        let device_use = if limits_devices { DeviceUse::read(objects) } else { None };
        let mut before = mem::take(&mut self.tallies);
        let count = move || {
            let mut tallies = BTreeMap::new();
            let mut totals: BTreeMap<String, Total> = BTreeMap::new();
            for (resource, snapshot) in inputs {
                let mut tally = match before.remove(&resource) {
                    Some(tally) if snapshot.is_some() => tally,
                    _ => Tally::default(),
                };
                totals.extend(snapshot.map(|all| (resource.clone(), tally.count(&resource, &all, namespace.as_deref(), now))));
                tallies.insert(resource, tally);
            }
            if let (Some(device_use), Some(total)) = (device_use, totals.get_mut(DEVICE_CLAIMS)) {
                device_use.add_to(total, namespace.as_deref(), now);
            }
            quota.set("status", accounting::recount(&quota, &totals));
            (quota, tallies)
        };
        let (quota, tallies) = run_blocking(count).await;
        *self = Self { revision: current.revision, classes_revision, tallies };
        plan_update(write, quota, current, Part::Status).await
    }
}

/// The last count of one resource in one namespace.
#[derive(Default)]
struct Tally {
    /// The count is correct up to this revision; `None` if the resource is not served.
    revision: Option<Revision>,
    object_count: usize,
    /// In seconds since the epoch.
    expires: Option<i64>,
    /// By path and revision, so that only changed objects are parsed again.
    usages: HashMap<(Arc<str>, Revision), Arc<Usage>>,
}

impl Tally {
    fn is_current(&mut self, snapshot: Option<Snapshot>, namespace: Option<&str>, now: Timestamp) -> bool {
        let (Some(counted), Some(snapshot)) = (self.revision, &snapshot) else {
            return self.revision.is_none() && snapshot.is_none();
        };
        let count_unchanged =
            || snapshot.iter(namespace, None).try_fold(0, |count, it| (it.revision <= counted).then_some(count + 1));
        let is_unchanged = snapshot.since <= counted || count_unchanged() == Some(self.object_count);
        if is_unchanged {
            self.revision = Some(snapshot.since);
        }
        is_unchanged && self.expires.is_none_or(|expires| now.as_second() < expires)
    }

    fn count(&mut self, resource: &str, snapshot: &Snapshot, namespace: Option<&str>, now: Timestamp) -> Total {
        let fresh =
            Self { revision: Some(snapshot.since), object_count: snapshot.iter(namespace, None).count(), ..Self::default() };
        let mut before = mem::replace(self, fresh).usages;
        let mut total = Total::default();
        if !usage::depends_on_content(resource) {
            total.add(&Usage::of_count(resource, self.object_count));
            return total;
        }
        let mut previous = Arc::<Usage>::default();
        for object in snapshot.iter(namespace, None) {
            let key = (object.path.clone(), object.revision);
            let mut can_expire = false;
            let usage = before.remove(&key).unwrap_or_else(|| {
                let value = object.value();
                can_expire = metadata::is_being_deleted(&value);
                // Replicas have adjacent names, and share one value.
                Some(Usage::of(resource, &value, now)).filter(|usage| *usage != *previous).map_or(previous, Arc::new)
            });
            total.add(&usage);
            if can_expire {
                self.expires = Some(now.as_second() + EXPIRY_CHECK_SECONDS);
            } else {
                self.usages.insert(key, usage.clone());
            }
            previous = usage;
        }
        total
    }
}
