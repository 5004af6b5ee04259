//! What goes into the scheduler core, and what comes out.

use std::sync::Arc;

use k8s_openapi::api::{core::v1 as core, scheduling::v1alpha2::PodGroup, storage::v1::StorageClass};
use trireme_controlloop::{ObjectKey, Update};
use trireme_placement::{
    disruption_budget::DisruptionBudget,
    volumes::{Claim, Volume, VolumeWrite},
};

use crate::{pod::PodInfo, preemption::PreemptionPlan};

/// An update from one of the watches.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "only one exists at a time, because each is handled at once")]
pub enum ObjectUpdate {
    Node(Update<core::Node>),
    Pod(Update<core::Pod>),
    Claim(Update<Claim>),
    Volume(Update<Volume>),
    StorageClass(Update<StorageClass>),
    Budget(Update<DisruptionBudget>),
    Namespace(Update<core::Namespace>),
    Service(Update<core::Service>),
    Group(Update<PodGroup>),
}

impl ObjectUpdate {
    /// The ends of the lists without which no pod is scheduled.
    pub fn first_lists() -> [Self; 6] {
        [
            Self::Node(Update::Listed),
            Self::Pod(Update::Listed),
            Self::Claim(Update::Listed),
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
    /// Reserve volumes, or ask for new ones. `Bind` follows once the pod's claims are bound.
    BindVolumes {
        pod: Arc<PodInfo>,
        writes: Vec<VolumeWrite>,
    },
    /// Report that the binding of the pod's claims is slow or has failed.
    ReportVolumes {
        pod: Arc<PodInfo>,
        message: String,
    },
    /// Report that no node fits the pod, and preempt other pods if that helps.
    ReportUnschedulable {
        pod: Arc<PodInfo>,
        message: String,
        preemption: Option<PreemptionPlan>,
        /// Pods of lower priority that lose their nomination for the same node.
        no_longer_nominated: Vec<Arc<PodInfo>>,
    },
    /// Report that enough pods of a PodGroup have nodes, or why not.
    ReportGroup {
        group: ObjectKey,
        result: Result<(), String>,
    },
}
