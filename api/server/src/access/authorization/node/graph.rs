//! Which objects belong to a node. The edges are read from the watch caches, so the graph needs no copy of them:
//!
//! ```text
//! node ← pod ← Secret, ConfigMap, ServiceAccount, ResourceClaim
//! node ← pod ← PersistentVolumeClaim ← PersistentVolume ← Secret
//! node ← VolumeAttachment, ResourceSlice, PodCertificateRequest
//! ```

use std::{collections::BTreeSet, sync::Arc};

use serde_json::Value;
use trireme_kinds::names::BuiltIn;
use trireme_schema::json::Json;

use crate::{
    access::authorization::attributes::Attributes,
    objects::{
        Objects,
        cache::{CachedObject, ResourceCache},
        keys::object_path,
        references::Reference,
    },
};

/// The Secrets that a node needs to mount a PersistentVolume. The Secrets of a CSI driver's controller are excluded.
const MOUNT_SECRETS: &[&str] = &[
    "cephfs.secretRef",
    "cinder.secretRef",
    "csi.nodeExpandSecretRef",
    "csi.nodePublishSecretRef",
    "csi.nodeStageSecretRef",
    "flexVolume.secretRef",
    "iscsi.secretRef",
    "rbd.secretRef",
    "scaleIO.secretRef",
    "storageos.secretRef",
];

/// Whether the object of a request belongs to `node`.
pub fn is_related(objects: &Objects, node: &str, attributes: &Attributes<'_>) -> bool {
    let Attributes { group, resource, namespace, name, .. } = *attributes;
    let Some(pods) = objects.cache_of(BuiltIn::Pods) else { return false };
    let is_used = |namespace: &str, reference: Reference| pods.any_on_node(node, namespace, |pod| pod.refers_to(&reference));
    let object = || {
        let namespace = Some(namespace).filter(|namespace| !namespace.is_empty());
        objects.caches().get(objects.builtin().get(group, "v1", resource)?)?.object(&object_path(namespace, name))
    };
    let is_on_node = |object: Arc<CachedObject>| object.node() == Some(node);
    match resource {
        "pods" | "resourceslices" | "podcertificaterequests" => object().is_some_and(is_on_node),
        "volumeattachments" => object().is_some_and(|attachment| attachment.value().at("spec.nodeName") == node),
        "configmaps" => is_used(namespace, Reference::ConfigMap(name.to_owned())),
        "serviceaccounts" => is_used(namespace, Reference::ServiceAccount(name.to_owned())),
        "resourceclaims" => is_used(namespace, Reference::ResourceClaim(name.to_owned())),
        "persistentvolumeclaims" => is_used(namespace, Reference::VolumeClaim(name.to_owned())),
        "persistentvolumes" => object().map(|volume| volume.value()).is_some_and(|volume| {
            let (namespace, claim) = claim_of(&volume);
            is_used(namespace, Reference::VolumeClaim(claim.to_owned()))
        }),
        "secrets" => {
            is_used(namespace, Reference::Secret(name.to_owned()))
                || volumes(objects, &pods, node).any(|volume| mount_secrets(&volume).any(|secret| secret == (namespace, name)))
        }
        _ => false,
    }
}

/// The PersistentVolumes that are bound to the claims of a node's pods.
fn volumes(objects: &Objects, pods: &ResourceCache, node: &str) -> impl Iterator<Item = Value> {
    let mut claims = BTreeSet::new();
    for pod in pods.on_node(node) {
        for reference in pod.references() {
            if let Reference::VolumeClaim(name) = reference {
                claims.insert(object_path(pod.namespace(), name));
            }
        }
    }
    claims.into_iter().filter_map(|path| {
        let claim = objects.cached(BuiltIn::PersistentVolumeClaims, &path)?;
        let [Reference::Volume(name)] = claim.references() else { return None };
        let volume = objects.cached(BuiltIn::PersistentVolumes, name)?.value();
        // The author of a claim can name any volume.
        (claim_of(&volume) == (claim.namespace()?, claim.name())).then_some(volume)
    })
}

/// The namespace and name of a volume's claim.
fn claim_of(volume: &Value) -> (&str, &str) {
    (volume.at("spec.claimRef.namespace").text(), volume.at("spec.claimRef.name").text())
}

/// Namespaces and names. A Secret without a namespace is in the namespace of the claim.
fn mount_secrets(volume: &Value) -> impl Iterator<Item = (&str, &str)> {
    let spec = &volume["spec"];
    let secrets = MOUNT_SECRETS.iter().map(|path| spec.at(path)).map(|secret| (&secret["namespace"], &secret["name"]));
    let secrets = secrets.chain([(spec.at("azureFile.secretNamespace"), spec.at("azureFile.secretName"))]);
    secrets.map(|(namespace, name)| (if namespace.is_zero() { claim_of(volume).0 } else { namespace.text() }, name.text()))
}
