//! A pod from an owner's template.

use k8s_openapi::{
    api::core::v1::{Pod, PodTemplateSpec},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use trireme_controlloop::{claim::controller_reference, meta::name};

use super::owner::PodOwner;

/// The longest name of a pod. If the owner's name and the dash are longer, the dash is left out, as in Kubernetes. The API server
/// shortens the name to make room for its random suffix.
const MAX_POD_NAME_BYTES: usize = 253;

/// The pod to create: labels, annotations, finalizers and spec of the template, a generated name, and a controller reference.
pub fn pod_from_template<O: PodOwner>(owner: &O, template: &PodTemplateSpec) -> Pod {
    let from = template.metadata.clone().unwrap_or_default();
    let owner_name = name(owner.meta());
    let prefix = if owner_name.len() < MAX_POD_NAME_BYTES { format!("{owner_name}-") } else { owner_name.to_owned() };
    Pod {
        metadata: ObjectMeta {
            generate_name: Some(prefix),
            namespace: owner.meta().namespace.clone(),
            labels: from.labels,
            annotations: from.annotations,
            finalizers: from.finalizers,
            owner_references: Some(vec![controller_reference(owner)]),
            ..ObjectMeta::default()
        },
        spec: template.spec.clone(),
        status: None,
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::apps::v1::ReplicaSet;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_has_its_template_and_a_reference_to_its_owner() {
        let owner: ReplicaSet = serde_json::from_value(json!({
            "metadata": {"name": "web-5d8", "namespace": "shop", "uid": "u1", "labels": {"not": "copied"}},
            "spec": {"selector": {}, "template": {
                "metadata": {"labels": {"app": "web"}, "annotations": {"a": "b"}, "name": "ignored"},
                "spec": {"containers": [{"name": "c", "image": "i"}]}}},
        }))
        .unwrap();
        let pod = pod_from_template(&owner, owner.spec.as_ref().unwrap().template.as_ref().unwrap());
        assert_eq!(
            serde_json::to_value(pod).unwrap(),
            json!({"apiVersion": "v1", "kind": "Pod",
                "metadata": {"generateName": "web-5d8-", "namespace": "shop", "labels": {"app": "web"}, "annotations": {"a": "b"},
                    "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-5d8", "uid": "u1",
                        "controller": true, "blockOwnerDeletion": true}]},
                "spec": {"containers": [{"name": "c", "image": "i"}]}})
        );
    }
}
