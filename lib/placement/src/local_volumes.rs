//! What the two halves of the built-in provisioner agree on. A controller creates and deletes the PersistentVolumes. The agent of
//! a volume's node creates and removes its directory, and reports both in annotations of the volume.

use k8s_openapi::api::core::v1::PersistentVolume;
use kube::ResourceExt;

/// The `provisioner` of a StorageClass.
pub const PROVISIONER: &str = "trireme.io/local";
/// An annotation of a Node: the directory that contains the directories of its volumes.
pub const DIRECTORY: &str = "local.trireme.io/directory";
/// A label of a volume: the name of its node. The API server lets only that node watch and annotate the volume.
pub const NODE_LABEL: &str = "local.trireme.io/node";
/// An annotation of a volume whose directory has been created: the uid of the claim that has mounted it last.
pub const CREATED: &str = "local.trireme.io/created";
/// An annotation of a volume: the uid of the claim whose data the node has removed.
pub const EMPTIED: &str = "local.trireme.io/emptied";

/// The uid of the deleted claim, if the volume's reclaim policy says that its data must go.
pub fn discarded_claim(volume: &PersistentVolume) -> Option<&str> {
    let spec = volume.spec.as_ref()?;
    let is_released = volume.status.as_ref()?.phase.as_deref() == Some("Released");
    let discards = matches!(spec.persistent_volume_reclaim_policy.as_deref(), Some("Delete" | "Recycle"));
    spec.claim_ref.as_ref()?.uid.as_deref().filter(|uid| is_released && discards && !uid.is_empty())
}

/// Whether the node must remove the volume's directory.
pub fn is_to_be_emptied(volume: &PersistentVolume) -> bool {
    discarded_claim(volume).is_some() && !is_emptied(volume)
}

/// Whether the node has removed the directory, so that the volume can be deleted or offered again.
pub fn is_emptied(volume: &PersistentVolume) -> bool {
    discarded_claim(volume).is_some_and(|uid| volume.annotations().get(EMPTIED).is_some_and(|emptied| emptied == uid))
}

/// Whether the volume is on the disks of a node.
pub fn is_local(volume: &PersistentVolume) -> bool {
    let is_provisioned = volume.metadata.labels.as_ref().is_some_and(|labels| labels.contains_key(NODE_LABEL));
    is_provisioned || volume.spec.as_ref().is_some_and(|spec| spec.local.is_some() || spec.host_path.is_some())
}
