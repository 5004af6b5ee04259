//! Takes samples on request. In between it reads only one CPU counter for each cgroup, so that every response has recent rates.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    path::Path,
    sync::Arc,
};

use jiff::Timestamp;
use tokio::{sync::Mutex, time::Instant};
use trireme_containers::{
    runtime::{ContainerLocation, ContainerState, ContainerStatus, PodIdentity, Runtime, RuntimeError, RuntimeKind},
    usage::{self, Cgroups, Interface, Memory},
};
use trireme_primitives::clock::Clock;

use super::{
    rates::{self, Counters, History},
    sample::{Detail, PodSample, Sample, Usage},
};
use crate::capacity::{machine, machine::Machine};

/// The node's ends of the pods' interfaces, with the built-in network and with CNI plugins. They repeat the pods' traffic.
const POD_LINK_PREFIXES: [&str; 2] = ["trv", "veth"];

pub struct Sampler {
    runtime: Arc<dyn Runtime>,
    clock: Arc<dyn Clock>,
    started_at: Timestamp,
    /// `None` with a simulated runtime.
    state: Option<Arc<Mutex<SamplerState>>>,
}

struct SamplerState {
    machine: Machine,
    memory_capacity_bytes: u64,
    cgroups: Cgroups,
    history: History,
    /// By id.
    containers: HashMap<String, RunningContainer>,
    /// The CPU time of all containers so far. It must not fall when one exits.
    containers_cpu_ns: u64,
}

struct RunningContainer {
    status: Arc<ContainerStatus>,
    location: ContainerLocation,
    /// Its part of `containers_cpu_ns`.
    counted_cpu_ns: u64,
}

impl Sampler {
    pub fn new(runtime: Arc<dyn Runtime>, clock: Arc<dyn Clock>, machine: Machine, memory_capacity_bytes: u64) -> Self {
        let state = (runtime.kind() == RuntimeKind::Real).then(|| SamplerState {
            machine,
            memory_capacity_bytes,
            cgroups: Cgroups::of_machine(),
            history: History::default(),
            containers: HashMap::new(),
            containers_cpu_ns: 0,
        });
        Self { runtime, started_at: clock.now(), clock, state: state.map(|state| Arc::new(Mutex::new(state))) }
    }

    /// Records the CPU counters at regular intervals. Never returns.
    pub async fn record_cpu(&self) {
        loop {
            if let Err(error) = self.sample(Detail::Cpu).await {
                tracing::debug!(%error, "failed to read the containers' CPU time; retrying");
            }
            tokio::time::sleep(rates::INTERVAL).await;
        }
    }

    /// # Errors
    /// If the runtime does not list its containers.
    pub async fn sample(&self, detail: Detail) -> Result<Sample, RuntimeError> {
        let Some(state) = &self.state else { return self.simulated_sample().await };
        let mut state = Arc::clone(state).lock_owned().await;
        let mut ids: HashSet<String> = self.runtime.running_container_ids().await?.into_iter().collect();
        state.containers.retain(|id, _| ids.remove(id));
        for id in ids {
            if let Some((status, location)) = self.runtime.locate_container(&id).await {
                state.containers.insert(id, RunningContainer { status: Arc::new(status), location, counted_cpu_ns: 0 });
            }
        }
        let clock = Arc::clone(&self.clock);
        let started_at = self.started_at;
        let reading = trireme_system::spawn_blocking(move || state.read(detail, clock.now(), started_at));
        reading.await.map_err(|error| RuntimeError::Unavailable(error.to_string()))
    }

    /// Simulated containers use nothing.
    async fn simulated_sample(&self) -> Result<Sample, RuntimeError> {
        let mut pods = BTreeMap::new();
        for status in self.runtime.list_containers().await?.into_iter().filter(|status| status.state == ContainerState::Running) {
            let pod = pods.entry(status.pod.clone()).or_insert_with(|| PodSample { usage: idle_usage(), containers: Vec::new() });
            pod.containers.push((Arc::new(status), idle_usage()));
        }
        Ok(Sample {
            time: self.clock.now(),
            agent_started_at: self.started_at,
            node: idle_usage(),
            agent: idle_usage(),
            all_pods: idle_usage(),
            pods,
        })
    }
}

fn idle_usage() -> Usage {
    Usage { nano_cores: Some(0), memory: Some(Memory::default()), ..Usage::default() }
}

impl SamplerState {
    fn read(&mut self, detail: Detail, time: Timestamp, agent_started_at: Timestamp) -> Sample {
        let now = Instant::now();
        let pods = self.read_pods(detail);
        let all_pods = total_usage(self.containers_cpu_ns, total_memory(pods.values().map(|pod| &pod.usage)));
        let agent = total_usage(machine::own_cpu_ns().unwrap_or(0), machine::own_memory());
        let mut node = match self.machine {
            Machine::Own => total_usage(self.cgroups.cpu_ns(Path::new("/")).unwrap_or(0), machine::used_memory()),
            Machine::Shared => {
                let memory = Memory { limit_bytes: Some(self.memory_capacity_bytes), ..total_memory([&agent, &all_pods]) };
                total_usage(agent.cpu_ns.saturating_add(all_pods.cpu_ns), memory)
            }
        };
        node.interfaces = interfaces(std::process::id(), detail);
        let mut sample = Sample { time, agent_started_at, node, agent, all_pods, pods };
        let counters = self.add_rates(&mut sample, now);
        if detail == Detail::Cpu {
            self.history.record(now, counters);
        }
        sample
    }

    fn read_pods(&mut self, detail: Detail) -> BTreeMap<PodIdentity, PodSample> {
        let mut pods = BTreeMap::new();
        for RunningContainer { status, location, counted_cpu_ns } in self.containers.values_mut() {
            let Some(usage) = read_cgroup(&self.cgroups, &location.cgroup, detail) else { continue };
            self.containers_cpu_ns = self.containers_cpu_ns.saturating_add(usage.cpu_ns.saturating_sub(*counted_cpu_ns));
            *counted_cpu_ns = usage.cpu_ns;
            let pod = pods.entry(status.pod.clone()).or_insert_with(|| {
                let usage = read_cgroup(&self.cgroups, &location.pod_cgroup, detail).unwrap_or_default();
                PodSample { usage: Usage { interfaces: interfaces(location.process, detail), ..usage }, containers: Vec::new() }
            });
            pod.containers.push((Arc::clone(status), usage));
        }
        pods
    }

    /// Returns the sample's counters.
    fn add_rates(&self, sample: &mut Sample, now: Instant) -> Counters {
        let mut counters = Counters::new();
        let mut rate = |key: &Path, cpu_ns| {
            counters.insert(key.to_owned(), cpu_ns);
            self.history.nano_cores(key, cpu_ns, now)
        };
        for (key, usage) in [("node", &mut sample.node), ("agent", &mut sample.agent), ("pods", &mut sample.all_pods)] {
            usage.nano_cores = rate(Path::new(key), usage.cpu_ns);
        }
        for PodSample { usage, containers } in sample.pods.values_mut() {
            for (status, usage) in containers.iter_mut() {
                let age = status.started_at.and_then(|start| sample.time.duration_since(start).try_into().ok());
                usage.nano_cores = rate(&usage.cgroup, usage.cpu_ns).or_else(|| rates::since_start(usage.cpu_ns, age?));
            }
            let of_containers = || containers.iter().map(|(_, usage)| usage.nano_cores).sum();
            usage.nano_cores = rate(&usage.cgroup, usage.cpu_ns).or_else(of_containers);
        }
        counters
    }
}

fn total_usage(cpu_ns: u64, memory: Memory) -> Usage {
    Usage { cpu_ns, memory: Some(memory), ..Usage::default() }
}

fn read_cgroup(cgroups: &Cgroups, cgroup: &Path, detail: Detail) -> Option<Usage> {
    let mut usage = Usage { cgroup: cgroup.to_owned(), cpu_ns: cgroups.cpu_ns(cgroup)?, ..Usage::default() };
    if detail >= Detail::Memory {
        usage.memory = cgroups.memory(cgroup);
    }
    if detail == Detail::All {
        usage.cpu_details = cgroups.cpu_details(cgroup);
        usage.threads = cgroups.threads(cgroup);
    }
    Some(usage)
}

fn interfaces(process: u32, detail: Detail) -> Vec<Interface> {
    let mut found = if detail == Detail::All { usage::interfaces(process) } else { Vec::new() };
    found.retain(|interface| !POD_LINK_PREFIXES.iter().any(|prefix| interface.name.starts_with(prefix)));
    found
}

fn total_memory<'a>(parts: impl IntoIterator<Item = &'a Usage>) -> Memory {
    parts.into_iter().filter_map(|usage| usage.memory).fold(Memory::default(), |sum, part| Memory {
        usage_bytes: sum.usage_bytes + part.usage_bytes,
        working_set_bytes: sum.working_set_bytes + part.working_set_bytes,
        rss_bytes: sum.rss_bytes + part.rss_bytes,
        cache_bytes: sum.cache_bytes + part.cache_bytes,
        // A sum of the page faults would fall whenever a pod ends.
        ..sum
    })
}
