//! What a pod or claim refers to, and what a Node claims as its own. The cache keeps both beside each object, so that the rules
//! for node agents need not parse objects.

use std::{collections::BTreeSet, net::IpAddr};

use serde_json::Value;
use trireme_kinds::registry::Resource;
use trireme_schema::json::Json;

/// The label that names the node of a PersistentVolume of the built-in provisioner.
pub const VOLUME_NODE_LABEL: &str = "local.trireme.io/node";

/// The annotation in which a node publishes its public key.
const WIREGUARD_KEY_ANNOTATION: &str = "trireme.io/wireguard-key";
/// The annotation of a mirror pod, which a node creates for a static pod. It must not give the node access to anything.
pub const MIRROR_ANNOTATION: &str = "kubernetes.io/config.mirror";

/// The fields of a volume that name a Secret. Projected volumes have a list instead.
const VOLUME_SECRETS: &[&str] = &[
    "/secret/secretName",
    "/azureFile/secretName",
    "/cephfs/secretRef/name",
    "/cinder/secretRef/name",
    "/csi/nodePublishSecretRef/name",
    "/flexVolume/secretRef/name",
    "/iscsi/secretRef/name",
    "/rbd/secretRef/name",
    "/scaleIO/secretRef/name",
    "/storageos/secretRef/name",
];

const POD_PATHS: &[&str] = &[
    "metadata.name",
    "metadata.annotations",
    "spec.nodeName",
    "spec.imagePullSecrets",
    "spec.volumes",
    "spec.initContainers.envFrom",
    "spec.initContainers.env.valueFrom",
    "spec.containers.envFrom",
    "spec.containers.env.valueFrom",
    "spec.ephemeralContainers.envFrom",
    "spec.ephemeralContainers.env.valueFrom",
    "spec.serviceAccountName",
    "spec.resourceClaims",
    "status.resourceClaimStatuses",
    "status.extendedResourceClaimStatus",
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reference {
    // Objects in the namespace of a pod.
    ConfigMap(String),
    Secret(String),
    ServiceAccount(String),
    VolumeClaim(String),
    ResourceClaim(String),
    /// The PersistentVolume of a claim.
    Volume(String),
    // How other nodes reach a Node.
    WireGuardKey(String),
    Address(IpAddr),
}

/// The fields that [`find`] reads.
pub fn paths(resource: &Resource) -> &'static [&'static str] {
    match (resource.group.as_ref(), resource.plural.as_ref()) {
        ("", "pods") => POD_PATHS,
        ("", "nodes") => &["metadata.annotations", "status.addresses"],
        ("", "persistentvolumeclaims") => &["spec.volumeName"],
        _ => &[],
    }
}

/// The references of a Node, a claim, or a pod with a node, sorted and without duplicates. Empty for all other objects.
pub fn find(resource: &Resource, object: &Value) -> Vec<Reference> {
    match (resource.group.as_ref(), resource.plural.as_ref()) {
        ("", "pods") if !object.at("spec.nodeName").is_zero() && !is_mirror(object) => of_pod(object),
        ("", "nodes") => Vec::from_iter(of_node(object)),
        ("", "persistentvolumeclaims") => vec![Reference::Volume(object.at("spec.volumeName").text().to_owned())],
        _ => Vec::new(),
    }
}

pub fn of_node(node: &Value) -> BTreeSet<Reference> {
    let internal = items(node.at("status.addresses")).filter(|address| address["type"] == "InternalIP");
    let addresses = internal.filter_map(|address| address["address"].text().parse::<IpAddr>().ok());
    let addresses = addresses.map(|address| address.to_canonical()).filter(|address| !address.is_loopback());
    let key = given(&node.at("metadata.annotations")[WIREGUARD_KEY_ANNOTATION]);
    addresses.map(Reference::Address).chain(key.map(Reference::WireGuardKey)).collect()
}

pub fn is_mirror(pod: &Value) -> bool {
    pod["metadata"]["annotations"].get(MIRROR_ANNOTATION).is_some()
}

pub fn names_secret(spec: &Value) -> bool {
    of_spec(spec).iter().any(|reference| matches!(reference, Reference::Secret(_)))
}

pub fn of_pod(pod: &Value) -> Vec<Reference> {
    let spec = &pod["spec"];
    let status = &pod["status"];
    let mut references = of_spec(spec);
    references.extend(given(&spec["serviceAccountName"]).map(Reference::ServiceAccount));
    references.extend(items(&spec["volumes"]).filter_map(|volume| claim_name(pod, volume)).map(Reference::VolumeClaim));
    let generated = items(&status["resourceClaimStatuses"]).chain([&status["extendedResourceClaimStatus"]]);
    let claims = items(&spec["resourceClaims"]).chain(generated).filter_map(|claim| given(&claim["resourceClaimName"]));
    references.extend(claims.map(Reference::ResourceClaim));
    references.sort();
    references.dedup();
    references
}

/// The PersistentVolumeClaim of a pod's volume, if it has one.
pub fn claim_name(pod: &Value, volume: &Value) -> Option<String> {
    let generated = volume.get("ephemeral").map(|_| format!("{}-{}", pod.at("metadata.name").text(), volume["name"].text()));
    generated.or_else(|| given(volume.at("persistentVolumeClaim.claimName")))
}

/// The Secrets and ConfigMaps in the spec of a pod.
fn of_spec(spec: &Value) -> Vec<Reference> {
    let mut found = Found::default();
    for secret in items(&spec["imagePullSecrets"]) {
        found.secret(&secret["name"]);
    }
    for containers in ["initContainers", "containers", "ephemeralContainers"] {
        for container in items(&spec[containers]) {
            found.environment(container);
        }
    }
    for volume in items(&spec["volumes"]) {
        found.volume(volume);
    }
    found.references
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[derive(Default)]
struct Found {
    references: Vec<Reference>,
}

impl Found {
    fn secret(&mut self, name: &Value) {
        self.references.extend(given(name).map(Reference::Secret));
    }

    fn config_map(&mut self, name: &Value) {
        self.references.extend(given(name).map(Reference::ConfigMap));
    }

    fn environment(&mut self, container: &Value) {
        for source in items(&container["envFrom"]) {
            self.secret(&source["secretRef"]["name"]);
            self.config_map(&source["configMapRef"]["name"]);
        }
        for variable in items(&container["env"]) {
            self.secret(&variable["valueFrom"]["secretKeyRef"]["name"]);
            self.config_map(&variable["valueFrom"]["configMapKeyRef"]["name"]);
        }
    }

    fn volume(&mut self, volume: &Value) {
        for name in VOLUME_SECRETS.iter().filter_map(|pointer| volume.pointer(pointer)) {
            self.secret(name);
        }
        self.config_map(&volume["configMap"]["name"]);
        for source in items(&volume["projected"]["sources"]) {
            self.secret(&source["secret"]["name"]);
            self.config_map(&source["configMap"]["name"]);
        }
    }
}

fn given(name: &Value) -> Option<String> {
    name.as_str().filter(|name| !name.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trireme_kinds::builtin;

    use super::*;

    #[test]
    fn all_references_are_found() {
        let registry = builtin::default_registry();
        let pods = registry.get("", "v1", "pods").expect("pods");
        let mut pod = json!({ "metadata": {}, "spec": {
            "nodeName": "n",
            "imagePullSecrets": [{ "name": "s1" }],
            "initContainers": [{ "envFrom": [{ "secretRef": { "name": "s2" } }, { "configMapRef": { "name": "m1" } }] }],
            "containers": [{ "env": [
                { "name": "A", "valueFrom": { "secretKeyRef": { "name": "s3", "key": "k" } } },
                { "name": "B", "valueFrom": { "configMapKeyRef": { "name": "m2", "key": "k" } } },
                { "name": "C", "value": "c" },
            ] }],
            "ephemeralContainers": [{ "envFrom": [{ "secretRef": { "name": "s4" } }] }],
            "volumes": [
                { "secret": { "secretName": "s5" } },
                { "configMap": { "name": "m3" } },
                { "projected": { "sources": [{ "secret": { "name": "s6" } }, { "configMap": { "name": "m4" } }] } },
                { "csi": { "nodePublishSecretRef": { "name": "s7" } } },
                { "secret": { "secretName": "s1" } },
                { "emptyDir": {} },
            ],
        } });
        let secrets = (1..=7).map(|number| Reference::Secret(format!("s{number}")));
        let expected: Vec<_> = (1..=4).map(|number| Reference::ConfigMap(format!("m{number}"))).chain(secrets).collect();
        assert_eq!(find(pods, &pod), expected);
        assert!(find(registry.get("apps", "v1", "replicasets").expect("replica sets"), &pod).is_empty());
        pod["metadata"]["annotations"] = json!({ MIRROR_ANNOTATION: "x" });
        assert!(find(pods, &pod).is_empty(), "a mirror pod");
        pod["metadata"] = json!({});
        pod["spec"]["nodeName"] = json!("");
        assert!(find(pods, &pod).is_empty(), "a pod without a node");
    }
}
