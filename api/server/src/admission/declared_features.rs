//! Refuses a change of a pod that its node does not declare to support (Kubernetes' NodeDeclaredFeatureValidator admission
//! plugin).

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    builtin::pod::amounts::is_sidecar,
    features::Gate,
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::target::TransactionExtras;

pub struct DeclaredFeatures;

#[async_trait]
impl Plugin for DeclaredFeatures {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let spec = &draft.object["spec"];
        let name = spec["nodeName"].text();
        let applies =
            draft.part == Part::Resize && !name.is_empty() && write.objects.feature_gates().is_on(Gate::NodeDeclaredFeatures);
        let mut missing = match draft.old {
            Some(old) if applies => needed(&old["spec"], spec),
            _ => return Ok(TransactionExtras::default()),
        };
        if missing.is_empty() {
            return Ok(TransactionExtras::default());
        }
        let node = write.objects.cached(BuiltIn::Nodes, name);
        let node = node.ok_or_else(|| write.target.forbidden(&format!("node {name:?} not found")))?.value();
        missing.retain(|feature| node.at("status.declaredFeatures").texts().all(|declared| declared != *feature));
        if missing.is_empty() {
            return Ok(TransactionExtras::default());
        }
        let features = missing.join(", ");
        Err(write.target.forbidden(&format!("pod update requires features {features} which are not available on node {name:?}")))
    }
}

fn needed(old: &Value, new: &Value) -> Vec<&'static str> {
    let mut init_containers = old["initContainers"].items().iter().zip(new["initContainers"].items());
    let resizes_init_container = init_containers.any(|(old, new)| !is_sidecar(old) && old["resources"] != new["resources"]);
    let features = [
        (old["resources"] != new["resources"], Gate::InPlacePodLevelResourcesVerticalScaling),
        (resizes_init_container, Gate::InPlacePodVerticalScalingInitContainers),
    ];
    features.into_iter().filter(|(is_needed, _)| *is_needed).map(|(_, gate)| gate.name()).collect()
}
