//! Notices that the heartbeats of many nodes come late. The masters or the network are then overloaded, and a silent node
//! probably works too. Calling it unreachable would take its pods out of their Services, and the writes for that would add to the
//! load.

use std::{collections::HashMap, time::Duration};

use k8s_openapi::api::coordination::v1::Lease;
use tokio::time::Instant;
use tracing::{info, warn};

/// Fewer may each have a problem of their own.
const MIN_LATE_NODES: usize = 10;
/// During an overload, a node may be silent for this many grace periods.
const GRACE_PERIODS: u32 = 3;

#[derive(Default)]
pub struct Overload {
    /// When the last late heartbeat of each node was seen.
    late_nodes: HashMap<String, Instant>,
    is_present: bool,
}

/// Whether a heartbeat after this pause is late. Nodes renew a Lease four times in its duration, which may exceed the grace
/// period.
pub fn is_late(pause: Duration, lease: Option<&Lease>, grace: Duration) -> bool {
    let seconds = lease.and_then(|lease| u64::try_from(lease.spec.as_ref()?.lease_duration_seconds?).ok());
    seconds.is_some_and(|seconds| pause > grace.max(Duration::from_secs(seconds)) / 2)
}

impl Overload {
    pub fn on_late_heartbeat(&mut self, node: &str, now: Instant) {
        self.late_nodes.insert(node.to_owned(), now);
    }

    /// Decides by the late heartbeats of the last grace period.
    pub fn update(&mut self, grace: Duration, now: Instant) {
        self.late_nodes.retain(|_, seen| now.saturating_duration_since(*seen) <= grace);
        let late_nodes = self.late_nodes.len();
        let was_present = std::mem::replace(&mut self.is_present, late_nodes >= MIN_LATE_NODES);
        if self.is_present && !was_present {
            warn!(late_nodes, grace = ?self.extend(grace), "heartbeats are delayed; extending the grace period of all nodes");
        } else if was_present && !self.is_present {
            info!(?grace, "heartbeats are on time again");
        }
    }

    pub fn extend(&self, grace: Duration) -> Duration {
        if self.is_present { grace.saturating_mul(GRACE_PERIODS) } else { grace }
    }
}
