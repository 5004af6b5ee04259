//! What a node may do with pods: create mirror pods that refer to nothing, report the status of its pods, and evict them.

use serde_json::Value;
use trireme_kinds::{names::BuiltIn, status::Status};
use trireme_schema::json::Json;

use crate::{
    admission::plugin::WriteRequest,
    objects::{
        Objects, form, references,
        references::{MIRROR_ANNOTATION, Reference},
    },
};

/// The sources of volumes that need an object of the API, other than a Secret or ConfigMap.
const VOLUME_SOURCES: &[(&str, &str)] = &[
    ("csi", "csidrivers (via CSI volumes)"),
    ("glusterfs", "endpoints (via glusterFS volumes)"),
    ("persistentVolumeClaim", "persistentvolumeclaims"),
    ("ephemeral", "persistentvolumeclaims (via ephemeral volumes)"),
    ("serviceAccountToken", "serviceaccounts (via projected volumes)"),
    ("clusterTrustBundle", "clustertrustbundles"),
    ("podCertificate", "podcertificates"),
];

/// What a status update must leave alone. Labels attract the traffic of Services, and the others give access to ResourceClaims.
const PROTECTED_FIELDS: &[(&str, &str)] = &[
    ("metadata.labels", "labels through pod status"),
    // Spelled as in Kubernetes.
    ("status.resourceClaimStatuses", "resource claim statues"),
    ("status.extendedResourceClaimStatus", "extended resource claim status"),
];

pub fn refusal_of_creation(objects: &Objects, node: &str, pod: &Value) -> Option<String> {
    if !references::is_mirror(pod) {
        return Some(format!(
            "pod does not have \"{MIRROR_ANNOTATION}\" annotation, node \"{node}\" can only create mirror pods"
        ));
    }
    let only = |what: &str| Some(format!("node \"{node}\" can only create pods with {what} set to itself"));
    let owner = match pod.at("metadata.ownerReferences").items() {
        _ if pod.at("spec.nodeName") != node => return only("spec.nodeName"),
        [owner] if owner["apiVersion"] == "v1" && owner["kind"] == "Node" && owner["name"] == node => owner,
        [] | [_] => return only("an owner reference"),
        _ => return only("a single owner reference"),
    };
    if !owner["controller"].flag() {
        return only("a controller owner reference");
    }
    if owner["blockOwnerDeletion"].flag() {
        return Some(format!("node \"{node}\" must not set blockOwnerDeletion on an owner reference"));
    }
    let Some(stored) = objects.cached(BuiltIn::Nodes, node).map(|stored| stored.value()) else {
        return Some(format!("node \"{node}\" not found"));
    };
    let given = owner["uid"].text();
    let actual = stored.at("metadata.uid").text();
    if given != actual {
        return Some(format!("node {node} UID mismatch: expected {given} got {actual}"));
    }
    referenced_resource(pod).map(|resource| format!("node \"{node}\" can not create pods that reference {resource}"))
}

fn referenced_resource(pod: &Value) -> Option<&'static str> {
    let named = references::of_pod(pod).into_iter().find_map(|reference| match reference {
        Reference::ServiceAccount(_) => Some("serviceaccounts"),
        Reference::Secret(_) => Some("secrets"),
        Reference::ConfigMap(_) => Some("configmaps"),
        _ => None,
    });
    let claims = pod.at("spec.resourceClaims").items().first().map(|_| "resourceclaims");
    let volumes = pod.at("spec.volumes").items().iter();
    let mut sources = volumes.flat_map(|volume| volume.at("projected.sources").items().iter().chain([volume]));
    let source = sources.find_map(|source| VOLUME_SOURCES.iter().find(|(field, _)| source.has(field)));
    named.or(claims).or(source.map(|(_, resource)| *resource))
}

pub fn refusal_of_status(node: &str, old: &Value, new: &Value) -> Option<String> {
    let (_, what) = PROTECTED_FIELDS.iter().find(|(field, _)| old.at(field) != new.at(field))?;
    Some(format!("node \"{node}\" cannot update {what}"))
}

/// # Errors
/// 403 if a node evicts a pod that is not its own.
pub async fn check_eviction(write: &WriteRequest<'_>) -> Result<(), Status> {
    let Some(node) = write.context.user.node_name() else { return Ok(()) };
    let stored = write.objects.read_linearizable(write.target).await?;
    let pod = stored.map(|stored| form::parse(&stored.value)).transpose()?;
    if pod.is_some_and(|pod| pod.at("spec.nodeName") != node) {
        return Err(write.target.forbidden(&format!("node {node} can only evict pods with spec.nodeName set to itself")));
    }
    Ok(())
}
