//! Why a pod cannot get, keep or release a ResourceClaim.

use trireme_controlloop::{ObjectKey, error::message};
use trireme_placement::resource_claims::MAX_CONSUMERS;

/// The messages go into the pod's events, and follow Kubernetes' where it has one.
#[derive(Debug, thiserror::Error)]
pub enum ResourceClaimError {
    #[error("claim {0} got allocated elsewhere in the meantime")]
    AllocatedElsewhere(ObjectKey),
    #[error("claim {0} got deallocated elsewhere in the meantime")]
    DeallocatedElsewhere(ObjectKey),
    #[error("claim {0} got deleted in the meantime")]
    Deleted(ObjectKey),
    #[error("claim {0} is reserved for {MAX_CONSUMERS} consumers already")]
    TooManyConsumers(ObjectKey),
    #[error("update claim {0}: it keeps changing")]
    TooManyConflicts(ObjectKey),
    #[error("create claim for extended resources {claim}: {}", message(.cause))]
    Create { claim: ObjectKey, cause: Box<kube::Error> },
    #[error("update claim {claim}: {}", message(.cause))]
    Update { claim: ObjectKey, cause: Box<kube::Error> },
    #[error("update pod {pod} ExtendedResourceClaimStatus: {}", message(.cause))]
    UpdatePodStatus { pod: String, cause: Box<kube::Error> },
    /// Reading the pod or clearing its status has failed during a release.
    #[error("{}", message(.0))]
    ReleaseFromPod(Box<kube::Error>),
    /// A driver has reported one of a device's binding failure conditions.
    #[error("device binding failed: claim={claim}, reason={reason}, message={message:?}")]
    BindingFailed { claim: String, reason: String, message: String },
    #[error("device binding timeout: claim={claim}")]
    BindingTimeout { claim: String },
}
