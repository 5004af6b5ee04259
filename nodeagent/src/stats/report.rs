//! Everything that the agent's API reports about usage.

use std::collections::HashMap;

use jiff::Timestamp;

use super::{
    sample::Sample,
    storage::{Disks, PodStorage},
};
use crate::capacity::{allocatable::Capacity, eviction_thresholds::Availability};

pub struct Report {
    pub node_name: String,
    pub capacity: Capacity,
    pub sample: Sample,
    /// By pod uid.
    pub start_times: HashMap<String, Timestamp>,
    /// Empty without [`Detail::All`](super::sample::Detail::All).
    pub details: Details,
}

#[derive(Default)]
pub struct Details {
    pub disks: Disks,
    pub images_bytes: u64,
    pub processes: Option<Availability>,
    /// By pod uid. With the persistent volumes.
    pub storage: HashMap<String, PodStorage>,
}
