//! Makes the copy of an object for a member, without what the host has added for itself. No I/O.

use anyhow::{Context, Result, ensure};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ApiResource, DynamicObject, TypeMeta};
use serde_json::{Value, json};
use trireme_controlloop::{ObjectKey, meta::name};

use crate::key::Kind;

/// Annotations that start with these are written by kubectl or by controllers.
const HOST_ANNOTATIONS: [&str; 7] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    "deployment.kubernetes.io/",
    "deprecated.daemonset.template.generation",
    "pv.kubernetes.io/",
    "volume.kubernetes.io/",
    "volume.beta.kubernetes.io/storage-provisioner",
    "trireme.io/load-balancer",
];
/// The API server gives these to a Job's pods.
const JOB_LABELS: [&str; 4] =
    ["controller-uid", "batch.kubernetes.io/controller-uid", "job-name", "batch.kubernetes.io/job-name"];

/// Whether every cluster makes this object for itself.
pub fn is_made_by_each_cluster(kind: &Kind, object: &DynamicObject) -> bool {
    match kind.parts() {
        ("", "ConfigMap") => name(&object.metadata) == "kube-root-ca.crt",
        ("", "ServiceAccount") => name(&object.metadata) == "default",
        ("", "Secret") => object.data["type"] == "kubernetes.io/service-account-token",
        ("", "Service") => ObjectKey::of(object) == ObjectKey::new("default", "kubernetes"),
        _ => false,
    }
}

fn remove(object: Option<&mut Value>, fields: &[&str]) {
    if let Some(object) = object.and_then(Value::as_object_mut) {
        object.retain(|field, _| !fields.contains(&field.as_str()));
    }
}

/// What all copies of the object start from.
pub fn template(resource: &ApiResource, source: &DynamicObject) -> DynamicObject {
    let mut labels = source.metadata.labels.clone().unwrap_or_default();
    let mut annotations = source.metadata.annotations.clone().unwrap_or_default();
    annotations.retain(|key, _| !HOST_ANNOTATIONS.iter().any(|own| key.starts_with(own)));
    let mut data = source.data.clone();
    remove(Some(&mut data), &["status"]);
    match Kind::of(resource).parts() {
        ("", "Service") => without_addresses(&mut data["spec"]),
        ("", "PersistentVolumeClaim") => remove(data.get_mut("spec"), &["volumeName"]),
        ("", "ServiceAccount") => remove(Some(&mut data), &["secrets"]),
        ("", "Namespace") => remove(Some(&mut data), &["spec"]),
        ("rbac.authorization.k8s.io", "ClusterRole") if data["aggregationRule"].is_object() => {
            remove(Some(&mut data), &["rules"])
        }
        ("batch", "Job") => {
            // The copy goes when the host's Job does. Otherwise it would be created again.
            remove(data.get_mut("spec"), &["ttlSecondsAfterFinished"]);
            if data["spec"]["manualSelector"] != true {
                remove(data.get_mut("spec"), &["selector"]);
                remove(data.pointer_mut("/spec/template/metadata/labels"), &JOB_LABELS);
                labels.retain(|key, _| !JOB_LABELS.contains(&key.as_str()));
            }
        }
        _ => {}
    }
    let metadata = ObjectMeta {
        name: source.metadata.name.clone(),
        namespace: source.metadata.namespace.clone(),
        labels: Some(labels),
        annotations: Some(annotations),
        ..ObjectMeta::default()
    };
    DynamicObject {
        types: Some(TypeMeta { api_version: resource.api_version.clone(), kind: resource.kind.clone() }),
        metadata,
        data,
    }
}

/// Each cluster has its own ranges. A Service of the type NodePort keeps its ports, as its clients know them.
fn without_addresses(spec: &mut Value) {
    if spec["clusterIP"] != "None" {
        remove(Some(spec), &["clusterIP"]);
    }
    remove(Some(spec), &["clusterIPs", "ipFamilies", "healthCheckNodePort"]);
    if spec["type"] == "LoadBalancer" {
        let ports = spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten();
        for port in ports {
            remove(Some(port), &["nodePort"]);
        }
    }
}

pub fn replicas(object: &DynamicObject) -> Option<u32> {
    object.data["spec"]["replicas"].as_u64()?.try_into().ok()
}

/// The template with a member's share of the replicas, and then with its overrides.
pub fn for_member(template: &DynamicObject, share: Option<u32>, patches: &[&json_patch::Patch]) -> Result<DynamicObject> {
    let mut copy = template.clone();
    if let Some(share) = share {
        copy.data["spec"]["replicas"] = json!(share);
    }
    // A copy also shrinks when its share moves to another member, or an override stops matching. Neither is meant to delete data.
    if let Some(policy) = copy.data.pointer_mut("/spec/persistentVolumeClaimRetentionPolicy/whenScaled") {
        *policy = json!("Retain");
    }
    if patches.is_empty() {
        return Ok(copy);
    }
    let mut whole = serde_json::to_value(copy)?;
    for patch in patches {
        json_patch::patch(&mut whole, patch).context("an override does not apply")?;
    }
    // Its error could quote a value of a Secret.
    let copy: DynamicObject = serde_json::from_value(whole).ok().context("an override makes the metadata invalid")?;
    let is_same = copy.types == template.types && ObjectKey::of(&copy) == ObjectKey::of(template);
    ensure!(is_same, "an override must not change the kind, the namespace or the name");
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use kube::core::GroupVersionKind;
    use serde_json::from_value;

    use super::*;

    fn copied(group: &str, kind: &str, spec: Value) -> DynamicObject {
        let annotations = json!({"deployment.kubernetes.io/revision": "3", "team": "shop"});
        let metadata = json!({"name": "a", "uid": "1", "finalizers": ["f"], "annotations": annotations});
        let source = from_value(json!({"metadata": metadata, "spec": spec, "status": {"replicas": 1}})).unwrap();
        template(&ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind)), &source)
    }

    #[test]
    fn a_copy_has_nothing_that_the_host_has_allocated() {
        let ports = json!([{"port": 80, "nodePort": 30080}]);
        let job = json!({"selector": {}, "template": {"metadata": {"labels": {"controller-uid": "1", "app": "a"}}}});
        let cases = [
            ("", "Service", json!({"clusterIP": "10.0.0.1", "clusterIPs": [], "ports": ports}), json!({ "ports": ports })),
            ("", "Service", json!({"clusterIP": "None", "ipFamilies": ["IPv4"]}), json!({"clusterIP": "None"})),
            (
                "",
                "Service",
                json!({"type": "LoadBalancer", "ports": ports}),
                json!({"type": "LoadBalancer", "ports": [{"port": 80}]}),
            ),
            ("", "PersistentVolumeClaim", json!({"volumeName": "v", "volumeMode": "Block"}), json!({"volumeMode": "Block"})),
            ("batch", "Job", job.clone(), json!({"template": {"metadata": {"labels": {"app": "a"}}}})),
            ("example.com", "Job", job.clone(), job),
        ];
        for (group, kind, spec, expected) in cases {
            let copy = copied(group, kind, spec);
            assert_eq!(copy.data, json!({ "spec": expected }), "{kind}");
            assert_eq!(json!(copy.metadata), json!({"name": "a", "labels": {}, "annotations": {"team": "shop"}}));
        }
    }

    #[test]
    fn overrides_follow_the_share_and_cannot_rename() {
        let template = copied("apps", "Deployment", json!({"replicas": 9}));
        let with = |operation: Value| for_member(&template, Some(3), &[&from_value(json!([operation])).unwrap()]);
        assert_eq!(replicas(&with(json!({"op": "add", "path": "/spec/paused", "value": true})).unwrap()), Some(3));
        assert_eq!(replicas(&with(json!({"op": "remove", "path": "/spec/replicas"})).unwrap()), None);
        let renamed = with(json!({"op": "replace", "path": "/metadata/name", "value": "b"}));
        assert_eq!(renamed.unwrap_err().to_string(), "an override must not change the kind, the namespace or the name");
        let missing = with(json!({"op": "replace", "path": "/spec/nothing", "value": 1}));
        assert_eq!(missing.unwrap_err().to_string(), "an override does not apply");
    }

    #[test]
    fn a_copy_that_shrinks_keeps_its_claims() {
        let spec = json!({"replicas": 9, "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}});
        let template = copied("apps", "StatefulSet", spec);
        for share in [Some(3), None] {
            let copy = for_member(&template, share, &[]).unwrap();
            assert_eq!(copy.data["spec"]["persistentVolumeClaimRetentionPolicy"]["whenScaled"], "Retain");
        }
    }
}
