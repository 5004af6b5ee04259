//! What a node has found out by probing other machines. It is an annotation of the node's Lease, which only that node may write and
//! only masters watch.

use std::collections::BTreeSet;

use k8s_openapi::api::coordination::v1::Lease;
use serde::{Deserialize, Serialize};
use trireme_controlloop::meta::annotation;

/// Every node that probes has it, even if all is well.
pub const REPORT_ANNOTATION: &str = "trireme.io/probes";
/// Twice what a node with the longest names and the most zones writes.
const MAX_REPORT_BYTES: usize = 144 * 1024;
/// A bad link loses this share of round trips, which is about a tenth of the packets in each direction.
const MIN_LOSS_PERCENT: u32 = 20;
const LOSS_FACTOR: u32 = 3;
/// Or it takes longer than links between the regions of one continent do.
const MIN_ROUND_TRIP_MILLIS: u32 = 200;
const ROUND_TRIP_FACTOR: u32 = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ProbeReport {
    /// Nodes whose machines have stopped answering.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub silent: BTreeSet<String>,
    /// Zones in which no probed machine answers.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub silent_zones: BTreeSet<String>,
    /// Nodes about which probes tell nothing: they have never answered, or only to TCP.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub blocked: BTreeSet<String>,
    /// The blocked nodes that have never answered in any way, although machines in other zones do. They may have been off since
    /// before this node's agent started.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unanswered: BTreeSet<String>,
    /// The links to the other zones. Only a few nodes of each zone report them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// No machine answers, so the fault is probably this node's. It accuses nobody.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub isolated: bool,
    /// The node simulates its pods, and takes no part in drills.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hollow: bool,
    /// The node knows drills of single machines, of packet loss and of flapping. An older one would cut itself off instead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub partial_drills: bool,
}

/// What probes measure on the way to another zone and back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Link {
    /// The label of the other zone.
    pub zone: String,
    /// The share of the probes that get no response.
    pub loss_percent: u32,
    pub round_trip_millis: u32,
}

impl Link {
    pub fn is_much_worse_than(&self, other: &Link) -> bool {
        let is_lossy = self.loss_percent >= MIN_LOSS_PERCENT.max(other.loss_percent.saturating_mul(LOSS_FACTOR));
        is_lossy || self.is_much_slower_than(other)
    }

    pub fn is_much_slower_than(&self, other: &Link) -> bool {
        self.round_trip_millis >= MIN_ROUND_TRIP_MILLIS.max(other.round_trip_millis.saturating_mul(ROUND_TRIP_FACTOR))
    }

    /// The median loss and delay of several measurements of one link. Of two middle values, the better one counts.
    pub fn median(all: &[&Link]) -> Option<Link> {
        let zone = all.first()?.zone.clone();
        Some(Link {
            zone,
            loss_percent: median_of(all, |link| link.loss_percent.min(100)),
            round_trip_millis: median_of(all, |link| link.round_trip_millis),
        })
    }
}

impl ProbeReport {
    /// `None` if the node does not probe, or has written something else.
    pub fn of(lease: &Lease) -> Option<ProbeReport> {
        let text = annotation(&lease.metadata, REPORT_ANNOTATION).filter(|text| text.len() <= MAX_REPORT_BYTES)?;
        serde_json::from_str(text).ok()
    }
}

fn median_of(all: &[&Link], figure: fn(&Link) -> u32) -> u32 {
    let mut values: Vec<u32> = all.iter().map(|link| figure(link)).collect();
    values.sort_unstable();
    values[(values.len() - 1) / 2]
}
