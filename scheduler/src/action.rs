//! What goes into the scheduler core, and what comes out.

use std::sync::Arc;

use k8s_openapi::api::{
    core::v1 as core,
    resource::{
        v1::{DeviceClass, ResourceClaim, ResourceSlice},
        v1beta2::DeviceTaintRule,
    },
    scheduling::v1alpha2::PodGroup,
    storage::v1::{CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment},
};
use kube::Resource;
use trireme_controlloop::{ObjectKey, Update};
use trireme_placement::{
    disruption_budget::DisruptionBudget,
    volumes::{Claim, Volume, VolumeWrite},
};

use crate::{
    devices::writes::{ClaimRelease, ClaimWrite},
    pod::PodInfo,
    preemption::PreemptionPlan,
};

/// The reasons in the condition `PodScheduled` of a pod that has got no node.
pub const UNSCHEDULABLE: &str = "Unschedulable";
pub const SCHEDULER_ERROR: &str = "SchedulerError";

/// An update from one of the watches.
#[derive(Debug)]
pub enum ObjectUpdate {
    Node(Update<core::Node>),
    Pod(Update<core::Pod>),
    Pvc(Update<Claim>),
    Volume(Update<Volume>),
    StorageClass(Update<StorageClass>),
    Budget(Update<DisruptionBudget>),
    Namespace(Update<core::Namespace>),
    Service(Update<core::Service>),
    Group(Update<PodGroup>),
    CsiDriver(Update<CSIDriver>),
    CsiNode(Update<CSINode>),
    StorageCapacity(Update<CSIStorageCapacity>),
    Attachment(Update<VolumeAttachment>),
    DeviceClass(Update<DeviceClass>),
    Slice(Update<ResourceSlice>),
    ResourceClaim(Update<ResourceClaim>),
    TaintRule(Update<DeviceTaintRule>),
}

/// The key of the object, and the object unless it is gone. `None` for the end of a list.
pub(crate) fn split_update<K: Resource>(update: Update<K>) -> Option<(ObjectKey, Option<K>)> {
    match update {
        Update::Present(object) => Some((ObjectKey::of(&object), Some(object))),
        Update::Gone { key, .. } => Some((key, None)),
        Update::Listed => None,
    }
}

impl ObjectUpdate {
    /// The end of the first list of each kind. The kinds that only pods with devices or CSI volumes need come first, followed by
    /// the kinds without which no pod is scheduled.
    pub fn first_lists() -> [Self; 13] {
        [
            Self::CsiDriver(Update::Listed),
            Self::CsiNode(Update::Listed),
            Self::StorageCapacity(Update::Listed),
            Self::Attachment(Update::Listed),
            Self::DeviceClass(Update::Listed),
            Self::Slice(Update::Listed),
            Self::ResourceClaim(Update::Listed),
            Self::Node(Update::Listed),
            Self::Pod(Update::Listed),
            Self::Pvc(Update::Listed),
            Self::Volume(Update::Listed),
            Self::Namespace(Update::Listed),
            Self::Service(Update::Listed),
        ]
    }
}

/// What the driver must do.
#[derive(Clone, Debug)]
pub enum Action {
    Bind {
        pod: Arc<PodInfo>,
        node: Arc<str>,
    },
    /// Reserve volumes, or ask for new ones. `Bind` follows once the pod's PVCs are bound.
    BindVolumes {
        pod: Arc<PodInfo>,
        writes: Vec<VolumeWrite>,
    },
    /// Allocate the pod's ResourceClaims, and reserve them for it. The core must get the result.
    ReserveResourceClaims {
        pod: Arc<PodInfo>,
        node: Arc<str>,
        writes: Vec<ClaimWrite>,
    },
    /// Take ResourceClaims away from a pod without a node. The core must learn when that has ended.
    ReleaseResourceClaims {
        pod: Arc<PodInfo>,
        claims: Vec<ClaimRelease>,
    },
    /// Record a `FailedScheduling` warning: the binding of the pod's volumes or devices is slow or has failed.
    WarnBindingProblem {
        pod: Arc<PodInfo>,
        message: String,
    },
    /// Report that no node fits the pod. If there is a preemption plan, also nominate the pod and delete the victims.
    ReportUnschedulable {
        pod: Arc<PodInfo>,
        message: String,
        /// [`UNSCHEDULABLE`] or [`SCHEDULER_ERROR`].
        reason: &'static str,
        preemption: Option<PreemptionPlan>,
        /// Pods of lower priority that lose their nomination for the same node.
        no_longer_nominated: Vec<Arc<PodInfo>>,
    },
    /// Report that enough pods of a PodGroup have nodes, or why not.
    ReportGroup {
        group: ObjectKey,
        condition: GroupCondition,
    },
}

/// The condition `PodGroupScheduled` of a PodGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupCondition {
    Scheduled,
    Unschedulable { message: String },
}
