//! A pod gets the zone and the region of its node as labels (Kubernetes' PodTopologyLabels admission plugin, KEP-4742).

use async_trait::async_trait;
use serde_json::Value;
use trireme_api::selector::Labels;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin};
use crate::{ApiServer, write::Write};

const GATE: &str = "PodTopologyLabelsAdmission";
const LABELS: [&str; 2] = ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"];

/// For pods that name their node when they are created. The others get the labels with their binding.
pub struct PodTopologyLabels;

#[async_trait]
impl Plugin for PodTopologyLabels {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is_core("pods")
    }

    async fn mutate(&self, write: &Write<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        if draft.old.is_none() {
            copy_topology_labels(write.server, &mut draft.object);
        }
        Ok(())
    }
}

/// Replaces the pod's own values. Does nothing if the pod has no node, or its node does not exist.
pub fn copy_topology_labels(server: &ApiServer, pod: &mut Value) {
    let name = pod["spec"]["nodeName"].text();
    if name.is_empty() || !server.feature_gates.is_on(GATE) {
        return;
    }
    let Some(node) = server.cached("", "v1", "nodes", name) else { return };
    for label in LABELS {
        if let Some(value) = node.label(label) {
            pod.set_entry("metadata.labels", label, value);
        }
    }
}
