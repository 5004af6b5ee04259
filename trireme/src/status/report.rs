//! What the command shows. `--output json` prints it as it is.

use std::collections::BTreeMap;

use serde::Serialize;
use trireme_localcluster::{control::Cut, process::ProcessState};
use trireme_machine::inventory::MachineStatus;
use trireme_placement::zones::ZoneStatus;

#[derive(Default, Serialize)]
pub struct Status {
    pub masters: Vec<MasterStatus>,
    pub nodes: Vec<NodeStatus>,
    /// Empty if the API does not answer.
    pub zones: Vec<ZoneStatus>,
    /// Only on real machines. Without a quorum or a master, only this machine.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub machines: Vec<MachineStatus>,
    /// The nodes of which the masters have no record, so that upgrades do not reach them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unmanaged: Vec<String>,
    /// The faults of `trireme cut`, by process.
    pub cuts: BTreeMap<String, Cut>,
}

#[derive(Serialize)]
pub struct MasterStatus {
    pub name: String,
    pub zone: String,
    /// Absent on a real machine that does not answer.
    pub state: Option<ProcessState>,
    pub pid: Option<i32>,
    pub api: String,
    /// The master's own status; absent if it does not answer.
    #[serde(flatten)]
    pub member: Option<Member>,
}

/// The part of a master's own status that this command shows.
#[derive(Serialize)]
pub struct Member {
    pub id: String,
    pub role: String,
    pub term: u64,
    pub last_log: Option<u64>,
    pub committed: Option<u64>,
    pub applied: Option<u64>,
    pub revision: Option<u64>,
    /// Why its data differ, or may differ, from those of the other masters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub corrupt: Option<String>,
    /// Whether it has stopped serving for that reason.
    pub diverged: bool,
    #[serde(skip)]
    pub pid: Option<i32>,
    /// The zones of all members, by their names.
    #[serde(skip)]
    pub zones: BTreeMap<String, String>,
}

#[derive(Serialize)]
pub struct NodeStatus {
    pub name: String,
    pub zone: String,
    /// Absent for a real machine that sends no heartbeats.
    pub state: Option<ProcessState>,
    pub pid: Option<i32>,
    /// The Node's Ready condition: `True`, `False`, `Unknown`; absent if the API does not answer.
    pub ready: Option<String>,
}
