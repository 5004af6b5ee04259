//! A client beside the load. It times each verb, and how long a change takes to reach a watch.

use std::{cell::RefCell, time::Duration};

use futures::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api, Client,
    api::{DeleteParams, ListParams, ObjectMeta, Patch, PatchParams, PostParams},
};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use trireme_controlloop::{Update, object_stream::follow, retry::Retry};
use trireme_placement::pod_summary::PodSummary;

use super::{observer::Observed, workload};

pub const VERBS: [&str; 5] = ["create", "get", "patch", "list", "delete"];
pub const WATCH: &str = "write → watch";
const ROUND_PAUSE: Duration = Duration::from_millis(50);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Probe<'a> {
    pub observed: &'a RefCell<Observed>,
    /// The name of each ConfigMap is the time from this moment until its creation was sent, in microseconds.
    pub epoch: Instant,
}

impl Probe<'_> {
    /// Sends each round of requests to another master. Never returns.
    pub async fn run(&self, clients: &[Client]) {
        let rounds = async {
            for client in clients.iter().cycle() {
                self.round(client).await;
                sleep(ROUND_PAUSE).await;
            }
        };
        let watches = clients.iter().map(|client| self.watch(client));
        tokio::join!(rounds, futures::future::join_all(watches));
    }

    async fn watch(&self, client: &Client) {
        let maps = Api::default_namespaced(client.clone());
        let mut updates = follow(maps, ListParams::default(), Retry::new("probe", 0)).boxed();
        while let Some(update) = updates.next().await {
            if let Update::Present(ConfigMap { metadata, data: None, .. }) = update
                && let Some(sent) = metadata.name.and_then(|name| name.parse().ok())
            {
                self.observed.borrow_mut().measured.record(WATCH, (self.epoch + Duration::from_micros(sent)).elapsed());
            }
        }
    }

    /// Ends at the first failure.
    async fn round(&self, client: &Client) -> Option<()> {
        let maps = Api::<ConfigMap>::default_namespaced(client.clone());
        let name = self.epoch.elapsed().as_micros().to_string();
        let map =
            ConfigMap { metadata: ObjectMeta { name: Some(name.clone()), ..ObjectMeta::default() }, ..ConfigMap::default() };
        let [create, get, patch, list, delete] = VERBS;
        self.time(create, maps.create(&PostParams::default(), &map)).await?;
        self.observed.borrow_mut().measured.writes.record();
        self.time(get, maps.get(&name)).await?;
        self.time(patch, maps.patch(&name, &PatchParams::default(), &Patch::Merge(json!({ "data": { "a": "b" } })))).await?;
        let (namespace, selector) = workload::pods_of_a_small_deployment();
        let pods = Api::<PodSummary>::namespaced(client.clone(), &namespace);
        self.time(list, pods.list(&ListParams::default().labels(&selector))).await?;
        self.time(delete, maps.delete(&name, &DeleteParams::default())).await
    }

    async fn time<T>(&self, verb: &'static str, request: impl Future<Output = kube::Result<T>>) -> Option<()> {
        let sent = Instant::now();
        let has_succeeded = matches!(timeout(REQUEST_TIMEOUT, request).await, Ok(Ok(_)));
        let measured = &mut self.observed.borrow_mut().measured;
        measured.record(verb, sent.elapsed());
        measured.failed_requests += u64::from(!has_succeeded);
        has_succeeded.then_some(())
    }
}
