//! What a node has found out by probing other machines. It is an annotation of the node's Lease, which only that node may write and
//! only masters watch.

use std::collections::BTreeSet;

use k8s_openapi::api::coordination::v1::Lease;
use serde::{Deserialize, Serialize};
use trireme_controlloop::meta::annotation;

/// Every node that probes has it, also if all is well.
pub const REPORT_ANNOTATION: &str = "trireme.io/probes";
/// Twice what a node with the longest names and the most zones writes.
const MAX_REPORT_BYTES: usize = 72 * 1024;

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
    /// No machine answers, so the fault is probably this node's. It accuses nobody.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub isolated: bool,
    /// The node simulates its pods, and takes no part in drills.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub hollow: bool,
}

impl ProbeReport {
    /// `None` if the node does not probe, or has written something else.
    pub fn of(lease: &Lease) -> Option<ProbeReport> {
        let text = annotation(&lease.metadata, REPORT_ANNOTATION).filter(|text| text.len() <= MAX_REPORT_BYTES)?;
        serde_json::from_str(text).ok()
    }
}
