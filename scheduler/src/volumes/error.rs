//! Why a pod's volumes keep it from being bound. The messages go into the pod's events, and follow Kubernetes' where it has one.

use trireme_placement::volumes::PvcNotOwned;

/// Why a pod's PVCs rule out every node.
#[derive(Debug, thiserror::Error)]
pub enum PvcError {
    #[error("persistentvolumeclaim {0:?} not found")]
    NotFound(String),
    #[error("waiting for ephemeral volume controller to create the persistentvolumeclaim {0:?}")]
    EphemeralNotCreated(String),
    /// The PVC of an ephemeral volume belongs to another pod.
    #[error("{0}")]
    EphemeralNotOwned(PvcNotOwned),
    #[error("persistentvolumeclaim {pvc:?} bound to non-existent persistentvolume {volume:?}")]
    Lost { pvc: String, volume: String },
    #[error("persistentvolumeclaim {0:?} is being deleted")]
    BeingDeleted(String),
    #[error("persistentvolume {0:?} not found")]
    VolumeNotFound(String),
    #[error("pod has unbound immediate PersistentVolumeClaims")]
    UnboundImmediate,
    #[error("waiting for the API server to list the objects of kind {0}")]
    KindNotListed(&'static str),
}

/// Why a pod that awaits its volumes must be scheduled again.
#[derive(Debug, thiserror::Error)]
pub enum VolumeBindingError {
    #[error(transparent)]
    Pvc(#[from] PvcError),
    #[error("node {0:?} not found")]
    NodeNotFound(String),
    #[error("pv {volume:?} node affinity doesn't match node {node:?}")]
    NodeAffinityMismatch { volume: String, node: String },
    #[error("provisioning failed for PVC {0:?}")]
    ProvisioningFailed(String),
    #[error("context deadline exceeded")]
    Timeout,
}
