//! Clients that write ConfigMaps continuously, and the check that no acknowledged write is lost.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api, Client, ResourceExt,
    api::{ListParams, ObjectMeta, Patch, PatchParams, PostParams},
};
use serde_json::json;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::wait::until;

/// The label of every object that writers create.
const LABEL: &str = "made-by=writers";

/// How long a writer waits for the response to one write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A ConfigMap with one value and the writers' label.
pub fn config_map(name: &str, value: &str) -> ConfigMap {
    ConfigMap {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            labels: Some(BTreeMap::from([("made-by".to_owned(), "writers".to_owned())])),
            ..ObjectMeta::default()
        },
        data: Some(BTreeMap::from([("value".to_owned(), value.to_owned())])),
        ..ConfigMap::default()
    }
}

/// The revision of an object's last change.
///
/// # Panics
/// When the object has none. Every object from the API has one.
pub fn revision(object: &impl ResourceExt) -> u64 {
    let version = object.resource_version().expect("objects from the API have a resourceVersion");
    version.parse().expect("resourceVersions are revisions")
}

/// The results of all writers together.
#[derive(Debug, Default)]
pub struct WriteResults {
    /// The acknowledged writes by revision: the object's name and value.
    pub acknowledged: BTreeMap<u64, (String, String)>,
    /// The number of writes that ended in an error. Each may have happened or not.
    pub unknown: usize,
    /// The longest time between two acknowledgements of one writer.
    pub longest_wait: Duration,
}

/// Checks that a server has every acknowledged write, or a later one of the same object.
///
/// # Panics
/// When a write is lost, or the server does not answer.
pub async fn assert_no_write_lost(client: Client, server: &str, acknowledged: &BTreeMap<u64, (String, String)>) {
    let api: Api<ConfigMap> = Api::default_namespaced(client);
    let listed = api.list(&ListParams::default().labels(LABEL)).await.expect("the server answers");
    let stored: BTreeMap<String, &ConfigMap> = listed.iter().map(|object| (object.name_any(), object)).collect();
    // The map is sorted by revision, so the last write of each object remains.
    let last: BTreeMap<_, _> = acknowledged.iter().map(|(revision, (name, value))| (name, (*revision, value))).collect();
    let number = |text: &str| text.parse::<u64>().expect("writers write numbers");
    for (name, (acknowledged, value)) in last {
        let object = stored.get(name).unwrap_or_else(|| panic!("{server} lost {name}, acknowledged at {acknowledged}"));
        let stored_value = object.data.as_ref().and_then(|data| data.get("value"));
        let newest = revision(*object);
        assert!(newest >= acknowledged, "{server} has the revision {newest} of {name}, which is older than {acknowledged}");
        let is_there = stored_value.is_some_and(|stored| match newest == acknowledged {
            true => stored == value,
            // A write without a response has changed the object again.
            false => number(stored) > number(value),
        });
        assert!(is_there, "{name} on {server}: {stored_value:?} at {newest}, {value} at {acknowledged}");
    }
}

/// Writers that run until [`Writers::stop`].
pub struct Writers {
    results: Arc<Mutex<WriteResults>>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Writers {
    /// Starts one writer for each client. Each alternately creates a new object `<prefix>-<writer>-<count>` and changes the
    /// object `<prefix>-<writer>`.
    pub fn start(prefix: &str, clients: Vec<Client>) -> Self {
        let writers = Self { results: Arc::default(), stop: CancellationToken::new(), tasks: TaskTracker::new() };
        for (number, client) in clients.into_iter().enumerate() {
            let (name, results, stop) = (format!("{prefix}-{number}"), writers.results.clone(), writers.stop.clone());
            writers.tasks.spawn(write(name, Api::default_namespaced(client), results, stop));
        }
        writers.tasks.close();
        writers
    }

    /// Waits for `count` more acknowledgements.
    pub async fn wait_for_writes(&self, count: usize, timeout: Duration) {
        let wanted = self.results.lock().await.acknowledged.len() + count;
        until("enough acknowledged writes", timeout, || async {
            let so_far = self.results.lock().await.acknowledged.len();
            if so_far >= wanted { Ok(()) } else { Err(format!("{so_far} of {wanted}")) }
        })
        .await;
    }

    /// Stops the writers after their current writes.
    pub async fn stop(self) -> WriteResults {
        self.stop.cancel();
        self.tasks.wait().await;
        std::mem::take(&mut *self.results.lock().await)
    }
}

async fn write(name: String, api: Api<ConfigMap>, results: Arc<Mutex<WriteResults>>, stop: CancellationToken) {
    let mut acknowledged = Instant::now();
    for count in 0_u64.. {
        if stop.is_cancelled() {
            return;
        }
        let value = count.to_string();
        let written = timeout(WRITE_TIMEOUT, async {
            match count {
                0 => api.create(&PostParams::default(), &config_map(&name, &value)).await,
                _ if count % 2 == 0 => api.create(&PostParams::default(), &config_map(&format!("{name}-{count}"), &value)).await,
                _ => api.patch(&name, &PatchParams::default(), &Patch::Merge(json!({ "data": { "value": value } }))).await,
            }
        })
        .await;
        match written {
            Ok(Ok(object)) => {
                let entry = (object.name_any(), value);
                let waited = std::mem::replace(&mut acknowledged, Instant::now()).elapsed();
                let mut results = results.lock().await;
                results.longest_wait = results.longest_wait.max(waited);
                let before = results.acknowledged.insert(revision(&object), entry);
                assert_eq!(before, None, "two writes have the same revision {}", revision(&object));
            }
            Ok(Err(_)) | Err(_) => {
                results.lock().await.unknown += 1;
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}
