//! Measures the node, publishes its pressure, reclaims disk space and evicts one pod at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use tokio::time::{Instant, sleep, timeout};
use trireme_containers::{
    files::remove_tree,
    runtime::{ContainerState, PodIdentity},
    usage::TreeUsage,
};
use trireme_controlloop::EventKind;

use super::{
    limits::StorageLimits,
    monitor::{Monitor, Shortage, Urgency},
    ranking::{self, Candidate},
};
use crate::{
    capacity::{
        eviction_thresholds::{Availability, Pressure, Signal},
        machine,
    },
    context::AgentContext,
    housekeeping::images,
    log::dirs::dir_name,
    pod::{ledger::KillRequest, model},
    stats::{
        sample::{Detail, Sample},
        storage::{Disk, Disks},
    },
    volume,
};

const REASON: &str = "Evicted";
/// For hard thresholds and exceeded limits.
const SHORT_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// How long an evicted pod may take to free its resources before the next one is considered.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);
const CLEANUP_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub struct Manager<'a> {
    agent: &'a AgentContext,
    monitor: Monitor,
}

impl<'a> Manager<'a> {
    /// Publishes the pressure, so that a restarted agent does not report a short node as healthy.
    pub async fn start(agent: &'a AgentContext) -> Self {
        let mut manager =
            Self { agent, monitor: Monitor::new(agent.config.eviction_hard.clone(), agent.config.eviction.clone()) };
        manager.observe().await;
        manager
    }

    /// Never returns.
    pub async fn run(mut self) {
        let agent = self.agent;
        let pressure = async {
            loop {
                sleep(agent.config.status_check_interval).await;
                while let Some((pod, kill_request)) = self.next_eviction().await {
                    evict(agent, &pod, kill_request).await;
                    // A pod that does not stop is still active, and would be chosen again at once.
                    sleep(CLEANUP_POLL_INTERVAL).await;
                }
            }
        };
        let limits = async {
            loop {
                sleep(agent.config.status_check_interval).await;
                join_all(agent.ledger.active().iter().map(|pod| enforce_limits(agent, pod))).await;
            }
        };
        tokio::join!(pressure, limits);
    }

    async fn observe(&mut self) -> BTreeSet<Shortage> {
        let shortages = self.monitor.observe(&read_signals(self.agent).await, Instant::now());
        let pressure = self.monitor.pressure();
        if *self.agent.pressure.borrow() != pressure {
            self.agent.pressure.send_replace(pressure);
        }
        shortages
    }

    /// Frees what can be freed without an eviction. Chooses a pod if that is not enough.
    async fn next_eviction(&mut self) -> Option<(Arc<Pod>, KillRequest)> {
        let agent = self.agent;
        let mut shortages = self.observe().await;
        let mut has_reclaimed = false;
        while let Some(shortage) = shortages.pop_first() {
            let text = format!("Attempting to reclaim {}", shortage.signal.resource());
            agent.recorder.node(&agent.config.name, EventKind::Warning, "EvictionThresholdMet", text);
            if shortage.signal.pressure() == Pressure::Disk && !has_reclaimed {
                reclaim_disk(agent, &shortages.iter().chain([&shortage]).map(|short| short.signal).collect::<Vec<_>>()).await;
                shortages = self.observe().await;
                has_reclaimed = true;
            } else if let Some(chosen) = ranking::choose(candidates(agent, shortage.signal).await, shortage, agent.config.machine)
            {
                let message = ranking::message(&chosen, shortage);
                let max_grace = match shortage.urgency {
                    Urgency::Hard => SHORT_GRACE_PERIOD,
                    Urgency::Soft => agent.config.eviction.max_pod_grace_period,
                };
                agent.counters.count_eviction(shortage.signal.name());
                return Some((chosen.pod, KillRequest { reason: REASON, disruption: Some(message.clone()), message, max_grace }));
            }
        }
        None
    }
}

async fn read_signals(agent: &AgentContext) -> Vec<(Signal, Availability)> {
    let disks = agent.storage.disks().await;
    let signals = [
        (Signal::MemoryAvailable, available_memory(agent).await),
        (Signal::NodefsAvailable, disks.node.map(available_bytes)),
        (Signal::NodefsInodesFree, disks.node.map(available_inodes)),
        (Signal::ImagefsAvailable, disks.images.map(available_bytes)),
        (Signal::ImagefsInodesFree, disks.images.map(available_inodes)),
        (Signal::PidAvailable, machine::processes()),
    ];
    signals.into_iter().filter_map(|(signal, availability)| Some((signal, availability?))).collect()
}

fn available_inodes(Disk { space, .. }: Disk) -> Availability {
    Availability { available: space.inodes_free, total: space.inodes }
}

fn available_bytes(Disk { space, .. }: Disk) -> Availability {
    Availability { available: space.available_bytes, total: space.capacity_bytes }
}

/// What the machine has left, or what the pods have left of their part if that is less.
async fn available_memory(agent: &AgentContext) -> Option<Availability> {
    let total = agent.capacity.memory_bytes;
    let machine = machine::memory()?;
    let for_pods = agent.capacity.without(agent.config.reservations()).memory_bytes;
    let used = agent.sampler.sample(Detail::Memory).await.unwrap_or_default().all_pods.working_set_bytes();
    Some(Availability { available: machine.available.min(for_pods.saturating_sub(used)), total: total.min(machine.total) })
}

/// Whether `disk` is the one that the signal is about.
fn is_short_disk(disk: Option<Disk>, signal: Signal, disks: Disks) -> bool {
    let short = match signal {
        Signal::NodefsAvailable | Signal::NodefsInodesFree => disks.node,
        Signal::ImagefsAvailable | Signal::ImagefsInodesFree => disks.images,
        Signal::MemoryAvailable | Signal::PidAvailable => None,
    };
    matches!((disk, short), (Some(disk), Some(short)) if disk.device == short.device)
}

/// Removes the containers and logs of finished pods, and then the unused images if they are on a disk that is short.
async fn reclaim_disk(agent: &AgentContext, signals: &[Signal]) {
    let finished: Vec<_> =
        agent.pods.read().values().filter(|pod| model::has_ended(pod)).map(|pod| model::identity(pod)).collect();
    for pod in &finished {
        remove_containers_and_logs(agent, pod).await;
    }
    let disks = agent.storage.disks().await;
    if signals.iter().any(|signal| is_short_disk(disks.images, *signal, disks)) {
        images::collect(agent, u64::MAX).await;
    }
}

async fn candidates(agent: &AgentContext, signal: Signal) -> Vec<Candidate> {
    let pods = agent.ledger.active().into_iter();
    if signal.pressure() == Pressure::Disk {
        let disks = agent.storage.disks().await;
        let candidates: Option<_> =
            join_all(pods.map(|pod| disk_candidate(agent, pod, signal, disks))).await.into_iter().collect();
        // A pod that is still being measured has the most files. No other pod should go in its place.
        return candidates.unwrap_or_default();
    }
    let sample = agent.sampler.sample(Detail::All).await.unwrap_or_default();
    pods.filter_map(|pod| sampled_candidate(&sample, pod, signal)).collect()
}

fn sampled_candidate(sample: &Sample, pod: Arc<Pod>, signal: Signal) -> Option<Candidate> {
    let sample = sample.pods.get(&model::identity(&pod))?;
    if signal == Signal::PidAvailable {
        return Some(Candidate { pod, used: sample.usage.threads?, containers: BTreeMap::new() });
    }
    let containers = sample.containers.iter().map(|(status, usage)| (status.name.clone(), usage.working_set_bytes())).collect();
    Some(Candidate { pod, used: sample.usage.working_set_bytes(), containers })
}

async fn disk_candidate(agent: &AgentContext, pod: Arc<Pod>, signal: Signal, disks: Disks) -> Option<Candidate> {
    let storage = agent.storage.ephemeral(&model::identity(&pod)).await?;
    let parts = [(disks.node, storage.logs_and_volumes()), (disks.writable_layers, storage.writable_layers())];
    let used: TreeUsage = parts.into_iter().filter(|(disk, _)| is_short_disk(*disk, signal, disks)).map(|(_, used)| used).sum();
    if matches!(signal, Signal::NodefsInodesFree | Signal::ImagefsInodesFree) {
        return Some(Candidate { pod, used: used.inodes, containers: BTreeMap::new() });
    }
    let containers = storage.containers.into_iter().map(|(name, used)| (name, (used.writable_layer + used.logs).bytes)).collect();
    Some(Candidate { pod, used: used.bytes, containers })
}

async fn enforce_limits(agent: &AgentContext, pod: &Pod) {
    if model::is_critical(pod) {
        return;
    }
    let Some(limits) = StorageLimits::of(pod) else { return };
    if let Some(message) = agent.storage.ephemeral(&model::identity(pod)).await.and_then(|used| limits.violation(&used)) {
        agent.counters.count_eviction("ephemeralpodfs.limit");
        // The pod itself is at fault, so this is no disruption: a Job counts it as a failure.
        evict(agent, pod, KillRequest { reason: REASON, message, max_grace: SHORT_GRACE_PERIOD, disruption: None }).await;
    }
}

/// Ends the pod and waits until its resources are free. Otherwise the next pod would go for the same shortage.
async fn evict(agent: &AgentContext, pod: &Pod, kill_request: KillRequest) {
    let identity = model::identity(pod);
    tracing::warn!(pod = model::display(&identity), reason = kill_request.message, "evicting a pod");
    agent.recorder.pod(pod, EventKind::Warning, REASON, kill_request.message.clone());
    if timeout(kill_request.max_grace.saturating_add(CLEANUP_TIMEOUT), agent.ledger.kill(&identity.uid, kill_request))
        .await
        .is_err()
    {
        return;
    }
    // The containers hold the exit codes until the API has them.
    let is_reported = || agent.pods.read().get(&identity.uid).is_none_or(|pod| model::has_ended(pod));
    let deadline = Instant::now() + CLEANUP_TIMEOUT;
    while (has_volumes(agent, &identity) || !is_reported()) && Instant::now() < deadline {
        sleep(CLEANUP_POLL_INTERVAL).await;
    }
    remove_containers_and_logs(agent, &identity).await;
}

fn has_volumes(agent: &AgentContext, identity: &PodIdentity) -> bool {
    agent.config.data_dir.as_deref().is_some_and(|dir| volume::record::directory(dir, &identity.uid).exists())
}

async fn remove_containers_and_logs(agent: &AgentContext, pod: &PodIdentity) {
    let Ok((_, containers)) = agent.runtime.pod_state(pod).await else { return };
    if containers.is_empty() || containers.iter().any(|container| container.state == ContainerState::Running) {
        return;
    }
    if let Err(error) = remove_files(agent, pod) {
        tracing::warn!(pod = model::display(pod), %error, "failed to remove the logs of a finished pod");
    }
    for container in containers {
        if let Err(error) = agent.runtime.remove_container(&container.id).await {
            tracing::warn!(pod = model::display(pod), %error, "failed to remove a container of a finished pod");
        }
    }
}

fn remove_files(agent: &AgentContext, pod: &PodIdentity) -> io::Result<()> {
    let (Some(logs), Some(data_dir)) = (&agent.logs, &agent.config.data_dir) else { return Ok(()) };
    logs.remove_pod(&dir_name(pod))?;
    let dir = volume::pod_directory(data_dir, &pod.uid);
    remove_tree(&dir.join(volume::HOSTS_FILE))?;
    remove_tree(&dir.join(volume::TERMINATION_LOGS))
}
