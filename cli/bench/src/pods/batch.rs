//! Creates and deletes many pods at once, and watches for the result.

use std::{collections::BTreeSet, pin::pin, time::Duration};

use anyhow::{Context, Result};
use futures::{Stream, TryStreamExt, future::try_join_all};
use hdrhistogram::Histogram;
use kube::{
    Api, Client, ResourceExt,
    api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, PostParams, WatchEvent, WatchParams},
};
use serde_json::json;
use trireme_output::say;

use crate::{measured_cluster::IMAGE, stopwatch::now};

pub const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
pub const GRACE_SECONDS: u32 = 2;
const WATCH_SECONDS: u32 = 240;

/// The pods of the default namespace.
pub struct Pods {
    api: Api<DynamicObject>,
    /// Each pod gets a new claim of this class.
    storage_class: Option<&'static str>,
}

impl Pods {
    pub fn new(client: Client) -> Self {
        let api = Api::default_namespaced_with(client, &ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", "Pod")));
        Self { api, storage_class: None }
    }

    pub fn with_claims_of(self, storage_class: &'static str) -> Self {
        Self { storage_class: Some(storage_class), ..self }
    }

    /// Creates pods, which the scheduler puts on `nodes` in turn. Returns the milliseconds until each was seen running.
    pub async fn start(&self, count: usize, nodes: &[&str]) -> Result<Histogram<u64>> {
        let (mut running, events) = self.list_and_watch().await?;
        let began = now();
        let watch = async {
            let mut events = pin!(events);
            let mut delays = Histogram::new(3)?;
            while delays.len() < count as u64 {
                if let WatchEvent::Modified(pod) = events.try_next().await?.context("the pods do not start")?
                    && pod.data["status"]["phase"] == "Running"
                    && running.insert(pod.name_any())
                {
                    delays.record(u64::try_from(began.elapsed().as_millis())?)?;
                }
            }
            Ok(delays)
        };
        let create = try_join_all(nodes.iter().cycle().take(count).map(|node| self.create(node)));
        Ok(tokio::try_join!(watch, create)?.0)
    }

    /// Returns the time until the last pod was gone.
    pub async fn delete_all(&self) -> Result<Duration> {
        let (mut left, events) = self.list_and_watch().await?;
        let mut events = pin!(events);
        let began = now();
        self.api.delete_collection(&DeleteParams::default(), &ListParams::default()).await?;
        while !left.is_empty() {
            if let WatchEvent::Deleted(pod) = events.try_next().await?.context("the pods do not end")? {
                left.remove(&pod.name_any());
            }
        }
        Ok(began.elapsed())
    }

    async fn create(&self, node: &str) -> Result<()> {
        // As the first process of its container, `sleep` ignores SIGTERM.
        let mut spec = json!({
            "nodeSelector": { "kubernetes.io/hostname": node },
            "terminationGracePeriodSeconds": GRACE_SECONDS,
            "containers": [{ "name": "idle", "image": IMAGE, "command": ["sleep", "1000000"] }],
        });
        if let Some(class) = self.storage_class {
            let resources = json!({ "requests": { "storage": "16Mi" } });
            let claim = json!({ "storageClassName": class, "accessModes": ["ReadWriteOnce"], "resources": resources });
            spec["volumes"] = json!([{ "name": "data", "ephemeral": { "volumeClaimTemplate": { "spec": claim } } }]);
            spec["containers"][0]["volumeMounts"] = json!([{ "name": "data", "mountPath": "/data" }]);
        }
        let pod = serde_json::from_value(json!({ "metadata": { "generateName": "idle-" }, "spec": spec }))?;
        self.api.create(&PostParams::default(), &pod).await?;
        Ok(())
    }

    /// The names of the pods, and all changes from then on.
    async fn list_and_watch(&self) -> Result<(BTreeSet<String>, impl Stream<Item = kube::Result<WatchEvent<DynamicObject>>>)> {
        let list = self.api.list_metadata(&ListParams::default()).await?;
        let version = list.metadata.resource_version.as_deref().unwrap_or_default();
        let events = self.api.watch(&WatchParams::default().timeout(WATCH_SECONDS), version).await?;
        Ok((list.iter().map(ResourceExt::name_any).collect(), events))
    }
}

pub fn print_start(batch: &str, delays: &Histogram<u64>) {
    say!("create → running, {batch}: p50 {} ms, p99 {} ms", delays.value_at_quantile(0.5), delays.value_at_quantile(0.99));
}
