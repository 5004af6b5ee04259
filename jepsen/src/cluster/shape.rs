//! The choices for a new cluster.

use super::{pool::Pool, software::Software};

/// Where the members run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// All on this machine's loopback interface.
    Loopback,
    /// Each in its own network namespace, which simulates a machine. Needs root.
    Machines,
}

/// Where the members keep their data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// In a folder of this machine.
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
#[derive(Clone, Debug)]
pub struct Shape {
    pub software: Software,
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
