//! The choices for a new cluster.

use std::sync::Arc;

use super::{pool::Pool, software::Software};
use crate::simulated::Subnet;

/// The log is so short in runs with faults that a member that was away soon needs a snapshot.
pub const SNAPSHOT_ENTRIES: u64 = 200;
pub const KEPT_ENTRIES: u64 = 50;

/// Where the members run.
#[derive(Clone)]
pub enum Placement {
    /// All on this machine's loopback interface.
    Loopback,
    /// Each in its own network namespace, which stands for a machine. Needs root.
    Machines,
    /// Each on a machine of the simulator. The working directory gets the cluster's files.
    Simulated(Arc<Subnet>),
}

/// Where the members keep their data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// In a directory of this machine.
    Shared,
    /// Each on its own small file system, which can be filled. Needs root.
    Own,
}

/// Which clock the members see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clocks {
    /// This machine's.
    Shared,
    /// Each has a clock that can be set, through libfaketime.
    Own,
}

/// The choices for a new cluster.
#[derive(Clone)]
pub struct Shape {
    pub software: Software,
    /// The number of initial members.
    pub members: usize,
    /// Whether the last of them is a tie-breaker. Its zone then has no nodes.
    pub has_tie_breaker: bool,
    pub placement: Placement,
    pub disks: Disks,
    pub clocks: Clocks,
    /// The groups of node agents, which simulate their pods. Trireme only.
    pub pools: Vec<Pool>,
    /// The number of log entries after which a snapshot is taken, and the number of entries before it that are kept.
    pub snapshot_entries: u64,
    pub kept_entries: u64,
    /// Environment variables for the members.
    pub environment: Vec<(String, String)>,
}
