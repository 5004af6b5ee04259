//! The kind `Drill`, and what the node that observes one reports. The schema is in `controllers/src/zones/crds.yaml`.

use std::{net::SocketAddr, time::Duration};

use k8s_openapi::{
    api::{coordination::v1::Lease, core::v1::Node},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time},
};
use serde::{Deserialize, Serialize};
use trireme_controlloop::meta::{annotation, name};
use trireme_primitives::duration;

use super::zone_label;
use crate::nodes::HARDWARE_ADDRESS;

/// The annotation of the observer's Lease with its [`Observation`].
pub const OBSERVATION_ANNOTATION: &str = "trireme.io/drill";
/// The limit keeps a report far below the size of an object.
pub const MAX_DRILL_DURATION: Duration = Duration::from_secs(3600);
/// How often the observer connects to each Service.
pub const CALLS_PER_SECOND: u32 = 10;

/// Breaks the network of a zone, or of some of its machines, for a while and on purpose.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Drill {
    pub metadata: ObjectMeta,
    pub spec: DrillSpec,
    pub status: DrillStatus,
}

impl Drill {
    /// Whether its nodes should have their fault now.
    pub fn is_cutting(&self) -> bool {
        self.status.phase == DrillPhase::Running && !self.spec.stop && self.metadata.deletion_timestamp.is_none()
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DrillSpec {
    pub zone: String,
    /// If empty, all nodes of the zone take part.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The share of the packets that are dropped. `None` drops all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss_percent: Option<u32>,
    /// The packets that the nodes send are delayed by this time, and none is dropped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay_millis: Option<u32>,
    /// The fault is on for this long, then off for as long, and so on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flap_seconds: Option<u32>,
    pub duration: String,
    pub dry_run: bool,
    pub stop: bool,
    pub abort_after_failing_seconds: u32,
    /// As `NAMESPACE/NAME`. If empty, the leader chooses them.
    pub services: Vec<String>,
}

impl DrillSpec {
    pub fn includes(&self, node: &Node) -> bool {
        zone_label(node) == self.zone && (self.nodes.is_empty() || self.nodes.iter().any(|listed| listed == name(&node.metadata)))
    }

    /// Whether it is anything less than the cut of a whole zone.
    pub fn is_partial(&self) -> bool {
        !self.nodes.is_empty() || self.loss_percent.is_some() || self.delay_millis.is_some() || self.flap_seconds.is_some()
    }

    /// Whether the drill would need something that the node lacks. A delay needs Ethernet, and the egress hook of nftables.
    pub fn is_impossible_on(&self, node: &Node) -> bool {
        const FIRST_KERNEL_WITH_EGRESS_HOOK: [u32; 2] = [5, 16];
        let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
        let kernel = info.map_or("", |info| &info.kernel_version);
        let version: Vec<u32> = kernel.split(['.', '-']).take(2).filter_map(|part| part.parse().ok()).collect();
        let can_delay =
            version[..] >= FIRST_KERNEL_WITH_EGRESS_HOOK[..] && annotation(&node.metadata, HARDWARE_ADDRESS).is_some();
        self.delay_millis.is_some() && self.includes(node) && !can_delay
    }

    /// Whether the fault is on at this time after the start.
    pub fn is_on_after(&self, elapsed: Duration) -> bool {
        self.flap_seconds.is_none_or(|seconds| (elapsed.as_secs() / u64::from(seconds.max(1))).is_multiple_of(2))
    }

    /// `None` if it is invalid, zero or too long.
    pub fn duration(&self) -> Option<Duration> {
        let duration = Duration::try_from(duration::parse(&self.duration)?).ok()?;
        (!duration.is_zero() && duration <= MAX_DRILL_DURATION).then_some(duration)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DrillStatus {
    pub phase: DrillPhase,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// The second in which the zone was connected again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at_second: Option<u32>,
    /// The phase that follows `Ending`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<DrillPhase>,
    /// The node in another zone that plays the client.
    pub observer: String,
    pub targets: Vec<DrillTarget>,
    pub observed_seconds: u32,
    /// In all other observed seconds, every call succeeded.
    pub failures: Vec<FailedSecond>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrillPhase {
    #[default]
    Pending,
    Refused,
    /// A dry run has found nothing against it.
    Checked,
    Running,
    /// The zone is connected again, and the observer watches its return.
    Ending,
    Completed,
    Stopped,
    Aborted,
}

impl DrillPhase {
    pub fn is_observed(self) -> bool {
        matches!(self, Self::Running | Self::Ending)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillTarget {
    pub service: String,
    pub address: SocketAddr,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedSecond {
    /// Counted from 0.
    pub second: u32,
    /// How many of the calls that began in it failed.
    pub failed: u32,
    /// The positions of their Services among the targets.
    pub targets: Vec<u8>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Observation {
    /// The UID of the drill.
    pub drill: String,
    pub observed_seconds: u32,
    /// The latest ones.
    pub failures: Vec<FailedSecond>,
}

impl Observation {
    pub fn of(lease: &Lease) -> Option<Observation> {
        serde_json::from_str(annotation(&lease.metadata, OBSERVATION_ANNOTATION)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};
    use trireme_primitives::zones::ZONE_LABEL;

    use super::*;

    #[test]
    fn a_delay_needs_ethernet_and_a_recent_kernel() {
        let drill = DrillSpec { zone: "b".to_owned(), delay_millis: Some(500), ..DrillSpec::default() };
        for (zone, kernel, annotation, expected) in [
            ("b", "6.1.0-18-amd64", HARDWARE_ADDRESS, false),
            ("b", "5.16-rc1", HARDWARE_ADDRESS, false),
            ("b", "5.4.0", HARDWARE_ADDRESS, true),
            ("b", "6.1.0", "other", true),
            ("a", "5.4.0", "other", false),
        ] {
            let metadata = json!({ "labels": { ZONE_LABEL: zone }, "annotations": { annotation: "02:00:00:00:00:01" } });
            let node =
                from_value(json!({ "metadata": metadata, "status": { "nodeInfo": { "kernelVersion": kernel } } })).unwrap();
            assert_eq!(drill.is_impossible_on(&node), expected, "{zone} {kernel} {annotation}");
        }
    }
}
