//! The use of CPU, memory, processes and network at one moment.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use jiff::Timestamp;
use trireme_containers::{
    runtime::{ContainerStatus, PodIdentity},
    usage::{CpuDetails, Interface, Memory},
};

/// How much of a sample is read. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    Cpu,
    Memory,
    All,
}

#[derive(Clone, Debug, Default)]
pub struct Usage {
    /// Empty if the numbers do not come from one cgroup.
    pub cgroup: PathBuf,
    pub cpu_ns: u64,
    /// The recent rate. `None` if it has not been watched for long enough.
    pub nano_cores: Option<u64>,
    pub cpu_details: Option<CpuDetails>,
    pub memory: Option<Memory>,
    pub threads: Option<u64>,
    /// Only pods and the node have interfaces.
    pub interfaces: Vec<Interface>,
}

impl Usage {
    pub fn working_set_bytes(&self) -> u64 {
        self.memory.map_or(0, |memory| memory.working_set_bytes)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Sample {
    pub time: Timestamp,
    pub agent_started_at: Timestamp,
    /// The whole machine. On a shared machine, only the agent and its pods.
    pub node: Usage,
    pub agent: Usage,
    pub all_pods: Usage,
    /// The pods that have a running container.
    pub pods: BTreeMap<PodIdentity, PodSample>,
}

#[derive(Clone, Debug, Default)]
pub struct PodSample {
    pub usage: Usage,
    pub containers: Vec<(Arc<ContainerStatus>, Usage)>,
}
