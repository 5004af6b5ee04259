//! Plays the API server for a scheduler core: each binding and each preemption takes effect at once, and back-offs take no time.

use std::{collections::HashMap, time::Duration};

use anyhow::{Context, Result, ensure};
use k8s_openapi::{
    api::{core::v1::Pod, resource::v1::ResourceClaim},
    jiff::Timestamp,
};
use tokio::time::Instant;
use trireme_controlloop::{ObjectKey, Update};
use trireme_scheduler::{
    SchedulerConfig,
    action::{Action, ObjectUpdate},
    devices::writes::{ClaimOutcome, ClaimRequest, ClaimWrite},
    pod::PodInfo,
    scheduler_core::SchedulerCore,
};

use super::{
    devices::Devices,
    workload::{NAMESPACE, Workload, node},
};
use crate::measure::load::{Measurement, latencies, micros};

/// A pod that is not retried within this time waits for an event that will not come.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

pub struct Simulation {
    core: SchedulerCore,
    now: Duration,
    /// The pods without a node, by uid.
    pending: HashMap<String, Pod>,
    /// The resourceVersion of the latest change of a claim.
    version: u64,
}

impl Simulation {
    /// The time includes parsing each pod when it is created and again when it is bound, and each state of its claim. Latencies
    /// are those from one binding to the next.
    pub fn measure(workload: &Workload, nodes: u32, max_pods: u32, seed: u64) -> Result<Measurement> {
        let mut simulation = Self::new(nodes, workload.devices, seed)?;
        for number in 0..workload.existing.count(nodes) {
            let pod = simulation.track(workload.existing.pod("existing", number)?);
            simulation.apply(ObjectUpdate::Pod(Update::Present(pod)));
            while simulation.bind_next()? {}
        }
        let count = workload.measured.count(nodes).min(max_pods);
        let mut pods = Vec::new();
        let mut claims = Vec::new();
        for number in 0..count {
            let mut pod = workload.measured.pod("measured", number)?;
            if let Some(devices) = workload.devices {
                claims.extend(devices.request(&mut pod)?);
            }
            pods.push(simulation.track(pod));
        }

        let started = Instant::now();
        let mut latencies = latencies();
        for claim in claims {
            simulation.store_claim(claim);
        }
        for pod in pods {
            simulation.apply(ObjectUpdate::Pod(Update::Present(pod)));
        }
        for bound in 1..=count {
            let previous = Instant::now();
            while !simulation.bind_next()? {
                simulation.skip_backoff().with_context(|| format!("only {} of {count} pods fit", bound - 1))?;
            }
            latencies.saturating_record(micros(previous.elapsed()));
            if workload.pods_per_new_node.is_some_and(|pods| u64::from(bound) % pods == 0) {
                simulation.apply(ObjectUpdate::Node(Update::Present(node(nodes + bound)?)));
            }
        }
        Ok(Measurement::since(started, latencies))
    }

    fn new(nodes: u32, devices: Option<Devices>, seed: u64) -> Result<Self> {
        let core = SchedulerCore::new(&SchedulerConfig { seed, ..SchedulerConfig::default() });
        let mut simulation = Self { core, now: Duration::ZERO, pending: HashMap::new(), version: 0 };
        for number in 0..nodes {
            let mut node = node(number)?;
            if let Some(slice) = devices.map_or(Ok(None), |devices| devices.equip(&mut node))? {
                simulation.apply(ObjectUpdate::Slice(Update::Present(slice)));
            }
            simulation.apply(ObjectUpdate::Node(Update::Present(node)));
        }
        if let Some(class) = devices.map_or(Ok(None), Devices::class)? {
            simulation.apply(ObjectUpdate::DeviceClass(Update::Present(class)));
        }
        for listed in ObjectUpdate::first_lists() {
            simulation.apply(listed);
        }
        Ok(simulation)
    }

    fn track(&mut self, pod: Pod) -> Pod {
        self.pending.insert(pod.metadata.uid.clone().unwrap_or_default(), pod.clone());
        pod
    }

    fn apply(&mut self, update: ObjectUpdate) {
        self.core.apply(update, self.now);
    }

    /// Gives the claim its next resourceVersion, and delivers it as the watch would.
    fn store_claim(&mut self, mut claim: ResourceClaim) -> ResourceClaim {
        self.version += 1;
        claim.metadata.uid.get_or_insert_with(|| format!("claim-{}", self.version));
        claim.metadata.resource_version = Some(self.version.to_string());
        self.apply(ObjectUpdate::ResourceClaim(Update::Present(claim.clone())));
        claim
    }

    fn write_claim(&mut self, pod: &PodInfo, write: &ClaimWrite) -> Result<ClaimOutcome> {
        let mut claim = (*write.claim).clone();
        if claim.metadata.uid.is_none() {
            claim = self.store_claim(claim);
        }
        while let ClaimRequest::Update(next) | ClaimRequest::UpdateStatus(next) =
            write.next_request(&claim, pod, Timestamp::UNIX_EPOCH)?
        {
            claim = self.store_claim(next);
        }
        Ok(ClaimOutcome::Seen { uid: claim.metadata.uid.unwrap_or_default(), version: self.version })
    }

    /// Carries out actions until a pod is bound. Returns false if none can be bound now.
    fn bind_next(&mut self) -> Result<bool> {
        loop {
            self.core.advance(self.now);
            match self.core.next(self.now) {
                None => return Ok(false),
                Some(Action::Bind { pod, node }) => {
                    let mut pod = self.pending.remove(&*pod.uid).context("a pod was bound twice")?;
                    pod.spec.get_or_insert_default().node_name = Some(node.to_string());
                    self.apply(ObjectUpdate::Pod(Update::Present(pod)));
                    return Ok(true);
                }
                Some(Action::ReserveResourceClaims { pod, writes, .. }) => {
                    let outcomes: Vec<ClaimOutcome> =
                        writes.iter().map(|write| self.write_claim(&pod, write)).collect::<Result<_>>()?;
                    self.core.on_claims_written(&pod.uid, &outcomes, Ok(()), self.now);
                }
                Some(Action::ReportUnschedulable { preemption: Some(plan), .. }) => {
                    for victim in plan.victims {
                        let key = ObjectKey::new(NAMESPACE, &*victim.name);
                        let uid = victim.uid.to_string();
                        self.apply(ObjectUpdate::Pod(Update::Gone { key, uid, last_state: None }));
                    }
                }
                Some(_) => {}
            }
        }
    }

    fn skip_backoff(&mut self) -> Result<()> {
        let wake = self.core.next_wake().unwrap_or(Duration::MAX);
        ensure!(wake <= self.now + MAX_BACKOFF, "the others are unschedulable");
        self.now = wake;
        Ok(())
    }
}
