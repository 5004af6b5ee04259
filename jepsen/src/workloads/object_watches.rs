//! Watchers of ConfigMaps over the Kubernetes API. Each resumes at another master every few seconds.

use std::time::Duration;

use anyhow::{Result, bail};
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api, ResourceExt,
    api::{ListParams, Patch, PatchParams, WatchEvent, WatchParams},
};
use rand::RngExt;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Round, objects::VALUE, run_all};
use crate::{
    history::{
        Record,
        object_watches::{Event, Session, WatchEventKind, Watcher},
    },
    wait::within,
};

const WATCHERS: usize = 4;
/// The longest time that a watcher stays with one master.
const MAX_SESSION_TIME: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The timeout for the last events after the last change.
const LAST_EVENTS_TIMEOUT: Duration = Duration::from_secs(60);
/// The name of the ConfigMap that is created last.
const LAST_CONFIG_MAP: &str = "the-end";
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

/// Watches until all changes of the round have been received.
///
/// # Errors
/// When that takes too long.
pub async fn run(round: Round) -> Result<()> {
    let watchers: Vec<_> = (0..WATCHERS).map(|number| tokio::spawn(watch(round.clone(), number))).collect();
    run_all([write(round.clone())]).await?;
    within(LAST_EVENTS_TIMEOUT, "the last ConfigMap is created", || put(&round, 0, LAST_CONFIG_MAP, "")).await?;
    for watcher in watchers {
        match tokio::time::timeout(LAST_EVENTS_TIMEOUT, watcher).await {
            Ok(watched) => round.history.write(Record::ObjectWatcher(watched?)),
            Err(_) => bail!("a watcher of ConfigMaps did not receive all events within {LAST_EVENTS_TIMEOUT:?}"),
        }
    }
    Ok(())
}

fn api(round: &Round, master: usize) -> Api<ConfigMap> {
    Api::namespaced(round.kubernetes[master % round.kubernetes.len()].clone(), &round.namespace)
}

async fn put(round: &Round, master: usize, name: &str, value: &str) -> Result<(), kube::Error> {
    let object: ConfigMap = serde_json::from_value(json!({ "metadata": { "name": name }, "data": { VALUE: value } }))
        .map_err(kube::Error::SerdeError)?;
    match api(round, master).create(&Default::default(), &object).await {
        Err(kube::Error::Api(status)) if status.code == 409 => {
            api(round, master).patch(name, &PatchParams::default(), &Patch::Merge(object)).await.map(drop)
        }
        created => created.map(drop),
    }
}

/// Changes a few ConfigMaps, so that there are events.
async fn write(round: Round) {
    let mut random = round.random("watched-objects");
    for number in 0_u64.. {
        if round.stop.is_cancelled() {
            return;
        }
        let master = random.random_range(0..round.kubernetes.len());
        let name = format!("watched-{}", random.random_range(0..5));
        // Failed requests do not matter, because the watchers are compared with the changes of the store.
        if random.random_range(0..4) == 0 {
            let _ = api(&round, master).delete(&name, &Default::default()).await;
        } else {
            let _ = put(&round, master, &name, &number.to_string()).await;
        }
        sleep(WRITE_INTERVAL).await;
    }
}

async fn watch(round: Round, number: usize) -> Watcher {
    let mut random = round.random(&format!("object-watcher-{number}"));
    let mut watcher = Watcher { name: format!("object-watcher-{number}"), sessions: Vec::new() };
    let mut next: Option<u64> = None;
    for master in number.. {
        let api = api(&round, master);
        let Some(from) = (match next {
            Some(next) => Some(next),
            None => newest_revision(&api).await,
        }) else {
            sleep(RETRY_DELAY).await;
            continue;
        };
        let member = round.members[master % round.members.len()].clone();
        let mut session = Session { member, from, events: Vec::new() };
        let end = Instant::now() + MAX_SESSION_TIME.mul_f64(random.random_range(0.2..1.0));
        let is_expired = tokio::time::timeout_at(end, record_events(&api, &mut session)).await == Ok(WatchEnd::Expired);
        next = (!is_expired).then(|| session.events.last().map_or(from, |event| event.revision));
        let is_over = session.events.iter().any(|event| event.name == LAST_CONFIG_MAP);
        watcher.sessions.push(session);
        if is_over {
            break;
        }
    }
    watcher
}

/// The resourceVersion of a new list.
async fn newest_revision(api: &Api<ConfigMap>) -> Option<u64> {
    api.list(&ListParams::default().limit(1)).await.ok()?.metadata.resource_version?.parse().ok()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WatchEnd {
    /// It can be resumed.
    Broken,
    /// The next events have been compacted.
    Expired,
}

/// Records events until the watch ends, or until [`LAST_CONFIG_MAP`] is created.
async fn record_events(api: &Api<ConfigMap>, session: &mut Session) -> WatchEnd {
    let stream = match api.watch(&WatchParams::default(), &session.from.to_string()).await {
        Ok(stream) => stream,
        Err(kube::Error::Api(status)) => return end_for_status(status.code),
        Err(_) => {
            sleep(RETRY_DELAY).await;
            return WatchEnd::Broken;
        }
    };
    let mut stream = stream.boxed();
    loop {
        let (kind, object) = match stream.try_next().await {
            Ok(Some(WatchEvent::Added(object))) => (WatchEventKind::Added, object),
            Ok(Some(WatchEvent::Modified(object))) => (WatchEventKind::Modified, object),
            Ok(Some(WatchEvent::Deleted(object))) => (WatchEventKind::Deleted, object),
            Ok(Some(WatchEvent::Bookmark(bookmark))) => {
                if let Ok(revision) = bookmark.metadata.resource_version.parse() {
                    session.events.push(Event { kind: WatchEventKind::Bookmark, revision, name: String::new(), value: None });
                }
                continue;
            }
            Ok(Some(WatchEvent::Error(status))) => return end_for_status(status.code),
            Ok(None) | Err(_) => return WatchEnd::Broken,
        };
        let revision = object.resource_version().and_then(|revision| revision.parse().ok()).unwrap_or(0);
        let value = object.data.as_ref().and_then(|data| data.get(VALUE)).cloned();
        let name = object.name_any();
        let is_last = name == LAST_CONFIG_MAP;
        session.events.push(Event { kind, revision, name, value });
        if is_last {
            return WatchEnd::Broken;
        }
    }
}

fn end_for_status(code: u16) -> WatchEnd {
    if code == 410 { WatchEnd::Expired } else { WatchEnd::Broken }
}
