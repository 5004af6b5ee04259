//! The plug-ins for pods that have no settings: AlwaysPullImages, LimitPodHardAntiAffinityTopology and
//! ExtendedResourceToleration.

use std::collections::BTreeSet;

use async_trait::async_trait;
use serde_json::{Value, json};
use trireme_kinds::{
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
    validation::resources::is_extended,
};
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;

use crate::{
    admission::plugin::{Draft, Plugin, WriteRequest},
    objects::target::TransactionExtras,
};

const CONTAINER_LISTS: [&str; 3] = ["spec.initContainers", "spec.containers", "spec.ephemeralContainers"];
const HOSTNAME: &str = "kubernetes.io/hostname";

fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    CONTAINER_LISTS.into_iter().flat_map(|list| pod.at(list).items())
}

pub struct AlwaysPullImages;

fn has_new_image(draft: &Draft<'_>) -> bool {
    let known: BTreeSet<&str> = draft.old.into_iter().flat_map(containers).map(|container| container["image"].text()).collect();
    draft.part == Part::Main && containers(&draft.object).any(|container| !known.contains(container["image"].text()))
}

#[async_trait]
impl Plugin for AlwaysPullImages {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn mutate(&self, _write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        if !has_new_image(draft) {
            return Ok(());
        }
        for list in CONTAINER_LISTS {
            for container in draft.object.items_mut(list) {
                container.set("imagePullPolicy", "Always");
            }
        }
        for volume in draft.object.items_mut("spec.volumes").iter_mut().filter(|volume| volume.has("image")) {
            volume.set("image.pullPolicy", "Always");
        }
        Ok(())
    }

    /// A webhook may have changed a policy back.
    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        if !has_new_image(draft) {
            return Ok(TransactionExtras::default());
        }
        let policy_fields =
            CONTAINER_LISTS.map(|list| (list, "imagePullPolicy")).into_iter().chain([("spec.volumes", "image.pullPolicy")]);
        for (list, field) in policy_fields {
            for (position, item) in draft.object.at(list).items().iter().enumerate() {
                if let Some(other) = item.at(field).as_str().filter(|policy| *policy != "Always") {
                    let error = FieldError::not_supported(format!("{list}[{position}].{field}"), other, &["Always"]);
                    return Err(write.target.forbidden(&error.to_string()));
                }
            }
        }
        Ok(TransactionExtras::default())
    }
}

pub struct HostAntiAffinityOnly;

#[async_trait]
impl Plugin for HostAntiAffinityOnly {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let terms = draft.object.at("spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution").items();
        match terms.iter().map(|term| term["topologyKey"].text()).find(|key| *key != HOSTNAME && draft.part == Part::Main) {
            None => Ok(TransactionExtras::default()),
            Some(key) => Err(write.target.forbidden(&format!(
                "affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey {key} but only key {HOSTNAME} is allowed"
            ))),
        }
    }
}

/// A pod tolerates the taints that are named after the extended resources which it requests.
pub struct ExtendedResourceToleration;

#[async_trait]
impl Plugin for ExtendedResourceToleration {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn mutate(&self, _write: &WriteRequest<'_>, Draft { object: pod, part, .. }: &mut Draft<'_>) -> Result<(), Status> {
        if *part != Part::Main {
            return Ok(());
        }
        let requested = containers(pod).flat_map(|container| container.at("resources.requests").entries());
        let names: BTreeSet<String> = requested.map(|(name, _)| name.clone()).filter(|name| is_extended(name)).collect();
        for name in names {
            let toleration = json!({ "key": name, "operator": "Exists", "effect": "NoSchedule" });
            if !pod.at("spec.tolerations").items().contains(&toleration) {
                pod.push("spec.tolerations", toleration);
            }
        }
        Ok(())
    }
}
