//! Makes NodeMetrics and PodMetrics from an agent's `/stats/summary`. Only the numbers come from the agent. Names and labels come
//! from the stored objects, and the time from this master.

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
};

use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};
use trireme_primitives::quantity::Quantity;
use trireme_schema::{json::Json, projection::Projection};

use super::resources::{USAGE_GROUP, USAGE_VERSION};
use crate::objects::cache::CachedObject;

/// Agents average the CPU usage over about this time.
const WINDOW: &str = "10s";

static FIELDS: LazyLock<Projection> = LazyLock::new(|| {
    let containers = ["spec.containers.name", "spec.initContainers.name", "spec.ephemeralContainers.name"];
    Projection::new(["metadata.name", "metadata.namespace", "metadata.labels", "metadata.uid"].into_iter().chain(containers))
});

/// The metrics of a node and its pods, by the paths of these objects.
pub type NodeUsage = HashMap<Arc<str>, Arc<CachedObject>>;

#[derive(Deserialize)]
struct Summary {
    node: Stats,
    pods: Option<Vec<PodStats>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PodStats {
    pod_ref: PodReference,
    containers: Option<Vec<Stats>>,
}

#[derive(Deserialize)]
struct PodReference {
    uid: String,
}

#[derive(Deserialize)]
struct Stats {
    #[serde(alias = "nodeName")]
    name: String,
    cpu: Option<CpuStats>,
    memory: Option<MemoryStats>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CpuStats {
    usage_nano_cores: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MemoryStats {
    working_set_bytes: Option<u64>,
}

impl Stats {
    fn usage(&self) -> Option<Value> {
        let cpu = Quantity::parse(&format!("{}n", self.cpu.as_ref()?.usage_nano_cores?)).ok()?;
        let memory = Quantity::parse(&format!("{}Ki", self.memory.as_ref()?.working_set_bytes? / 1024)).ok()?;
        Some(json!({ "cpu": cpu.to_string(), "memory": memory.to_string() }))
    }
}

/// `pods` are those that are bound to the node. `None` for a malformed summary.
pub fn read(summary: &[u8], node: &CachedObject, pods: &[Arc<CachedObject>], now: Timestamp) -> Option<NodeUsage> {
    let summary: Summary = serde_json::from_slice(summary).ok()?;
    let by_uid: HashMap<&str, &PodStats> = summary.pods.iter().flatten().map(|pod| (&*pod.pod_ref.uid, pod)).collect();
    let pod_metrics = |pod: &Arc<CachedObject>| {
        let object = FIELDS.parse(&pod.json).ok()?;
        let containers = containers(&object, by_uid.get(object.at("metadata.uid").text())?)?;
        Some((pod.path.clone(), complete(json!({ "kind": "PodMetrics", "containers": containers }), object, now)))
    };
    let node_metrics = match (summary.node.usage(), FIELDS.parse(&node.json)) {
        (Some(usage), Ok(object)) => {
            Some((node.path.clone(), complete(json!({ "kind": "NodeMetrics", "usage": usage }), object, now)))
        }
        _ => None,
    };
    Some(pods.iter().filter_map(pod_metrics).chain(node_metrics).collect())
}

/// `None` while a running container has no numbers: autoscalers would take the sum of the others for the pod's usage.
fn containers(pod: &Value, stats: &PodStats) -> Option<Vec<Value>> {
    let by_name: HashMap<&str, &Stats> = stats.containers.iter().flatten().map(|stats| (&*stats.name, stats)).collect();
    let declared = pod["spec"].entries().flat_map(|(_, containers)| containers.items());
    let running = declared.filter_map(|container| by_name.get(container["name"].text()));
    let listed: Option<Vec<Value>> = running.map(|stats| Some(json!({ "name": stats.name, "usage": stats.usage()? }))).collect();
    listed.filter(|listed| !listed.is_empty())
}

fn complete(mut metrics: Value, mut described: Value, now: Timestamp) -> Arc<CachedObject> {
    described.remove_at("metadata.uid");
    metrics.set("apiVersion", format!("{USAGE_GROUP}/{USAGE_VERSION}"));
    metrics.set("metadata", described.remove_at("metadata"));
    metrics.set("metadata.creationTimestamp", format!("{now:.0}"));
    metrics.set("timestamp", format!("{now:.0}"));
    metrics.set("window", WINDOW);
    Arc::new(CachedObject::unstored(&metrics))
}
