//! Asks the nodes for one metric of the pods that export metrics. `nodeagent/src/server/pod_metrics.rs` responds.

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
};

use serde::Deserialize;
use trireme_primitives::field_paths::shortened;
use trireme_schema::{json::Json, projection::Projection};

use super::{agents, state::MetricsApi};
use crate::{limits::caller_class::CallerClass, objects::cache::CachedObject};

/// Their uids must fit into a URL.
const PODS_PER_CALL_LIMIT: usize = 250;
const FAILURE_LIMIT_BYTES: usize = 256;

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    pub value: f64,
    /// Only a rate has one.
    pub window_seconds: Option<u32>,
}

/// What a node agent reports for one pod, in this JSON form. `Ok(None)` if the pod has responded, but without this metric.
type Scraped = Result<Option<Sample>, String>;

#[derive(Debug, thiserror::Error)]
#[error("failed to scrape pod {pod}: {why}")]
pub struct ScrapeError {
    pod: Arc<str>,
    /// The message of the node agent.
    why: String,
}

struct Exporter {
    pod: Arc<CachedObject>,
    uid: String,
    is_ready: bool,
    scraped: Scraped,
}

/// By the path of the pod.
pub struct Exporters(HashMap<Arc<str>, Exporter>);

impl Exporter {
    fn from_pod(pod: &Arc<CachedObject>) -> Option<Self> {
        static FIELDS: LazyLock<Projection> = LazyLock::new(|| {
            Projection::new([
                "metadata.uid",
                "metadata.annotations",
                "metadata.deletionTimestamp",
                "status.phase",
                "status.conditions",
            ])
        });
        let object = FIELDS.parse(&pod.json).ok()?;
        let exports =
            object.at("metadata.annotations")["prometheus.io/scrape"] == "true" && object.at("status.phase") == "Running";
        let is_ready =
            object.at("status.conditions").items().iter().any(|found| found["type"] == "Ready" && found["status"] == "True");
        exports.then(|| Self {
            pod: pod.clone(),
            uid: object.at("metadata.uid").text().to_owned(),
            is_ready: is_ready && !object.has("metadata.deletionTimestamp"),
            scraped: Err("its node is not responding".to_owned()),
        })
    }
}

impl Exporters {
    pub fn among<'a>(pods: impl Iterator<Item = &'a Arc<CachedObject>>) -> Self {
        let distinct: HashMap<_, _> = pods.map(|pod| (&pod.path, pod)).collect();
        Self(distinct.into_iter().filter_map(|(path, pod)| Some((path.clone(), Exporter::from_pod(pod)?))).collect())
    }

    pub async fn ask(&mut self, api: &MetricsApi, query: &str) {
        let mut by_node: HashMap<String, Vec<&mut Exporter>> = HashMap::new();
        for exporter in self.0.values_mut() {
            by_node.entry(exporter.pod.node().unwrap_or_default().to_owned()).or_default().push(exporter);
        }
        let mut calls = Vec::new();
        for (node, exporters) in &mut by_node {
            calls.extend(exporters.chunks_mut(PODS_PER_CALL_LIMIT).map(|exporters| ask_node(api, node, query, exporters)));
        }
        agents::gather(calls).await;
    }

    /// Fails if a ready pod has not responded. With a part of the sum, an autoscaler would remove pods that are needed.
    pub fn sum(&self, pods: &[Arc<CachedObject>]) -> Result<Option<Sample>, ScrapeError> {
        let mut sum: Option<Sample> = None;
        for exporter in pods.iter().filter_map(|pod| self.0.get(&pod.path)) {
            match &exporter.scraped {
                Ok(Some(sample)) => sum = Some(Sample { value: sample.value + sum.map_or(0.0, |sum| sum.value), ..*sample }),
                Err(why) if exporter.is_ready => return Err(ScrapeError { pod: exporter.pod.path.clone(), why: why.clone() }),
                Ok(None) | Err(_) => {}
            }
        }
        Ok(sum)
    }
}

async fn ask_node(api: &MetricsApi, node: &str, query: &str, exporters: &mut [&mut Exporter]) {
    let _call = api.custom_calls.acquire().await;
    let uids = exporters.iter().map(|exporter| exporter.uid.as_str()).collect::<Vec<_>>().join(",");
    let Some(response) = agents::get(api, node, &format!("/podMetrics?{query}&uids={uids}")).await else { return };
    let parse = move || serde_json::from_slice::<Vec<Scraped>>(&response).unwrap_or_default();
    let results = api.limits.work_pool().run(CallerClass::Nodes, parse).await;
    for (exporter, scraped) in exporters.iter_mut().zip(results) {
        exporter.scraped = scraped.map_err(|why| shortened(&why, FAILURE_LIMIT_BYTES).to_owned());
    }
}
