//! What a node agent may write: the objects of its own node, and of these only the fields that give it no further permissions
//! (Kubernetes' NodeRestriction admission plugin). These rules also hold for a node that a role allows more. Before them,
//! `write/node_scope.rs` refuses the objects of other nodes.

mod credentials;
mod network_identity;
mod node;
mod pod;

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    registry::{Part, Resource},
    status::Status,
};
use trireme_schema::json::Json;

pub use self::{credentials::check_token_request, pod::check_eviction};
use super::plugin::{Draft, Plugin};
use crate::{admission::plugin::WriteRequest, objects::references::VOLUME_NODE_LABEL, outbound::Outbound};

/// The fields of a PersistentVolumeClaim that change when a node expands its volume.
const EXPANSION_FIELDS: &[&str] = &[
    "metadata.resourceVersion",
    "metadata.managedFields",
    "status.capacity",
    "status.conditions",
    "status.allocatedResources",
    "status.allocatedResourceStatuses",
];

/// The annotations in which a node reports on the directory of a provisioned volume.
const VOLUME_REPORTS: [&str; 2] = ["local.trireme.io/created", "local.trireme.io/emptied"];

pub struct NodeRestriction {
    pub outbound: Arc<Outbound>,
}

#[async_trait]
impl Plugin for NodeRestriction {
    fn handles(&self, resource: &Resource) -> bool {
        matches!(
            (resource.group.as_ref(), resource.plural.as_ref()),
            ("", "nodes" | "pods" | "persistentvolumeclaims" | "persistentvolumes")
                | ("resource.k8s.io", "resourceslices")
                | ("certificates.k8s.io", "certificatesigningrequests" | "podcertificaterequests")
        )
    }

    /// In this phase it also sees the update that removes an object.
    async fn check_sent(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<(), Status> {
        let Some(node) = write.context.user.node_name() else { return Ok(()) };
        let new = &draft.object;
        let refusal = match (write.target.resource.plural.as_ref(), draft.old) {
            ("nodes", old) => match node::refusal(node, old, new) {
                None => Box::pin(network_identity::refusal(write.objects, &self.outbound, node, old, new)).await?,
                refusal => refusal,
            },
            ("pods", None) => pod::refusal_of_creation(write.objects, node, new),
            ("pods", Some(old)) if draft.part == Part::Status => pod::refusal_of_status(node, old, new),
            ("pods", Some(_)) => {
                Some(format!("unexpected operation \"UPDATE\", node \"{node}\" can only create and delete mirror pods"))
            }
            ("persistentvolumeclaims", Some(old)) if draft.part == Part::Status => refusal_of_claim_status(node, old, new),
            ("persistentvolumeclaims", _) => Some("may only update PVC status".to_owned()),
            ("persistentvolumes", Some(old)) => refusal_of_volume(node, old, new),
            ("resourceslices", None) if new.at("spec.nodeName") != node => {
                Some("can only create ResourceSlice with the same NodeName as the requesting node".to_owned())
            }
            ("certificatesigningrequests", None) => credentials::refusal_of_signing_request(node, new),
            ("podcertificaterequests", None) => {
                credentials::check_pod_certificate(write, node, &new["spec"]).err().map(|refusal| refusal.to_string())
            }
            ("podcertificaterequests", Some(_)) => Some("unexpected operation UPDATE".to_owned()),
            _ => None,
        };
        refusal.map_or(Ok(()), |why| Err(write.target.forbidden(&why)))
    }
}

fn refusal_of_claim_status(node: &str, old: &Value, new: &Value) -> Option<String> {
    if without_expansion_fields(old) == without_expansion_fields(new) {
        return None;
    }
    Some(format!("node \"{node}\" is not allowed to update fields other than status.quantity and status.conditions"))
}

fn refusal_of_volume(node: &str, old: &Value, new: &Value) -> Option<String> {
    let is_allowed =
        old.at("metadata.labels")[VOLUME_NODE_LABEL] == node && without_volume_reports(old) == without_volume_reports(new);
    (!is_allowed).then(|| format!("node \"{node}\" can only set {} on its own volumes", VOLUME_REPORTS.join(" and ")))
}

fn without_expansion_fields(claim: &Value) -> Value {
    let mut claim = claim.clone();
    for field in EXPANSION_FIELDS {
        claim.remove_at(field);
    }
    claim
}

/// What a node must not change in a PersistentVolume: the object without annotations, and the annotations without its reports.
fn without_volume_reports(volume: &Value) -> (Value, serde_json::Map<String, Value>) {
    let mut annotations = volume.at("metadata.annotations").as_object().cloned().unwrap_or_default();
    annotations.retain(|key, _| !VOLUME_REPORTS.contains(&key.as_str()));
    let mut volume = volume.clone();
    for field in ["metadata.resourceVersion", "metadata.managedFields", "metadata.annotations"] {
        volume.remove_at(field);
    }
    (volume, annotations)
}
