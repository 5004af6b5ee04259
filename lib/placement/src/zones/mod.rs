//! What nodes, the leader and commands share about zones: the objects of the group `trireme.io`, what a node reports of its probes,
//! and how much room the nodes have.

mod drill;
mod evacuation;
mod objects;
mod report;
mod room;

use k8s_openapi::api::core::v1::Node;
use trireme_primitives::zones::ZONE_LABEL;

pub use self::{
    drill::{
        CALLS_PER_SECOND, Drill, DrillPhase, DrillSpec, DrillStatus, DrillTarget, FailedSecond, MAX_DRILL_DURATION,
        OBSERVATION_ANNOTATION, Observation,
    },
    evacuation::{EVACUATION_NAME, Evacuation, EvacuationCause, EvacuationSpec},
    objects::{Zone, ZoneCondition, ZonePolicy, ZonePolicySpec, ZoneState, ZoneStatus},
    report::{Link, ProbeReport, REPORT_ANNOTATION},
    room::{Demand, Room},
};

/// The namespace of the Leases that nodes renew, and write their reports into.
pub const NODE_LEASE_NAMESPACE: &str = "kube-node-lease";

/// Each node probes some machines of every zone. So with more zones than this, none does.
pub const MAX_PROBED_ZONES: usize = 16;

/// Empty if the node has no zone.
pub fn zone_label(node: &Node) -> &str {
    node.metadata.labels.as_ref().and_then(|labels| labels.get(ZONE_LABEL)).map_or("", String::as_str)
}
