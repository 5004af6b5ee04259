//! A pod gets the zone and the region of its node as labels (Kubernetes' PodTopologyLabels admission plugin, KEP-4742).

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{features::Gate, names::BuiltIn, registry::Resource, status::Status};
use trireme_primitives::selector::Labels;
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::Objects;

const GATE: Gate = Gate::PodTopologyLabelsAdmission;
const LABELS: [&str; 2] = ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"];

/// For pods that name their node when they are created. The others get the labels with their binding.
pub struct PodTopologyLabels;

#[async_trait]
impl Plugin for PodTopologyLabels {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        if draft.old.is_none() {
            copy_topology_labels(write.objects, &mut draft.object);
        }
        Ok(())
    }
}

/// Replaces the pod's own values. Does nothing if the pod has no node, or its node does not exist.
pub fn copy_topology_labels(objects: &Objects, pod: &mut Value) {
    let name = pod["spec"]["nodeName"].text();
    if name.is_empty() || !objects.feature_gates().is_on(GATE) {
        return;
    }
    let Some(node) = objects.cached(BuiltIn::Nodes, name) else { return };
    for label in LABELS {
        if let Some(value) = node.label(label) {
            pod.set_entry("metadata.labels", label, value);
        }
    }
}
