//! Node autoscaling. Each pass reads all groups, moves their machines through the phases of `lifecycle`, decides on `scale_up`
//! and `scale_down` with a forecast of the scheduler, writes the statuses, and only then has `effects`.

mod calls;
mod effects;
mod group;
mod lifecycle;
mod obstacles;
mod scale_down;
mod scale_up;
mod strays;
mod template;

use std::{collections::HashSet, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::{apps::v1::DaemonSet, core::v1::Node};
use kube::{
    Api,
    api::{DeleteParams, ListParams, Patch, PatchParams},
};
use parking_lot::Mutex;
use serde_json::json;
use tokio::{sync::Notify, time::sleep};
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer,
    conditions::{self, Finding},
    error::{Doing, is_not_found},
    meta::{is_deleting, name, uid},
    writes,
};
use trireme_placement::{
    disruption_budget::DisruptionBudget,
    nodes::{UNINITIALIZED, has_taint, is_ready, is_silent, silent_for},
    pod_summary::PodSummary,
};

use self::{
    calls::Calls,
    group::{Group, age},
    lifecycle::{NodeState, Observed, next_phase},
    obstacles::{Obstacles, SYSTEM_NAMESPACE},
    scale_down::{Idleness, Workloads},
    scale_up::ClosedZones,
    strays::Strays,
};
use crate::{
    context::{Cloud, node_of},
    objects::{GroupMachine, MachineGroup, Phase, REMOVING},
    plugin::messages::Operation,
};

/// Keeps a group until its machines are removed.
const FINALIZER: &str = "trireme.io/machines";
/// Pods that become pending within this time share one pass.
const BATCH_TIME: Duration = Duration::from_millis(300);
/// The delay between two passes while a machine is being added or removed.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// The delay between two passes at other times, unless a change starts one earlier.
const QUIET_INTERVAL: Duration = Duration::from_secs(5);

struct Autoscaler {
    cloud: Arc<Cloud>,
    api: Api<MachineGroup>,
    daemon_sets: Arc<Informer<DaemonSet>>,
    budgets: Arc<Informer<DisruptionBudget>>,
    /// The uids of the pods for which the scheduler has found no node.
    unschedulable: Arc<Mutex<HashSet<String>>>,
    calls: Calls,
    closed_zones: ClosedZones,
    idleness: Idleness,
    strays: Strays,
}

pub async fn run(cloud: Arc<Cloud>) {
    let changed = Arc::new(Notify::new());
    let mut autoscaler = Autoscaler {
        api: Api::all(cloud.config.client.clone()),
        daemon_sets: cloud.config.informers.get(),
        budgets: cloud.config.informers.get(),
        unschedulable: follow_unschedulable(&cloud.pods, changed.clone()),
        calls: Calls::new(changed.clone()),
        closed_zones: ClosedZones::default(),
        idleness: Idleness::default(),
        strays: Strays::default(),
        cloud: cloud.clone(),
    };
    let of_groups = changed.clone();
    cloud.groups.on_later_change_of(|group| Some(group.metadata.generation), move || of_groups.notify_one());
    let mut connections = cloud.registry.subscribe();
    tokio::join!(cloud.pods.synced(), autoscaler.daemon_sets.synced(), autoscaler.budgets.synced());
    loop {
        let pause = if cloud.groups.list().is_empty() { Ok(None) } else { autoscaler.pass().await.map(Some) };
        let pause = pause.unwrap_or_else(|error| {
            if !error.is_conflict() {
                tracing::warn!(%error, "failed to scale the machine groups; retrying");
            }
            Some(BUSY_INTERVAL)
        });
        tokio::select! {
            () = changed.notified() => sleep(BATCH_TIME).await,
            _ = connections.changed() => {}
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }
}

fn is_unschedulable(pod: &PodSummary) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let is_refused = conditions.any(|one| one.type_ == "PodScheduled" && one.reason.as_deref() == Some("Unschedulable"));
    is_refused && node_of(pod).is_none()
}

fn follow_unschedulable(pods: &Informer<PodSummary>, changed: Arc<Notify>) -> Arc<Mutex<HashSet<String>>> {
    let unschedulable = Arc::new(Mutex::new(HashSet::new()));
    let uids = unschedulable.clone();
    pods.on_change(move |change| {
        let pod = change.object();
        if matches!(change, Change::Deleted(_)) || !is_unschedulable(pod) {
            uids.lock().remove(uid(&pod.metadata));
        } else if uids.lock().insert(uid(&pod.metadata).to_owned()) {
            changed.notify_one();
        }
    });
    unschedulable
}

fn node_state(node: Option<&Node>, workloads: &Workloads, now: Timestamp) -> NodeState {
    match node {
        None => NodeState::Absent,
        Some(node) if has_taint(node, REMOVING) && workloads.get(name(&node.metadata)).is_none_or(Vec::is_empty) => {
            NodeState::Drained
        }
        Some(node) if is_ready(node) && !has_taint(node, UNINITIALIZED) => NodeState::Ready,
        Some(node) => silent_for(node, now).map_or(NodeState::NotReady, NodeState::Silent),
    }
}

impl Autoscaler {
    /// Returns when the next pass is due.
    async fn pass(&mut self) -> Result<Duration, ControllerError> {
        let cloud = self.cloud.clone();
        // Not from a cache, which could lack the machines that the last pass has requested.
        let objects = self.api.list(&ListParams::default()).await.doing(|| "listing the machine groups".to_owned())?;
        let mut groups = Vec::new();
        for object in objects {
            let provider = cloud.registry.get(&object.spec.provider);
            groups.push(Group::new(self.with_finalizer(object).await?, provider));
        }
        let nodes = cloud.nodes.list();
        let workloads = scale_down::workloads(&cloud, &groups);
        let are_most_silent = nodes.iter().filter(|node| is_silent(node)).count() * 2 > nodes.len();
        let obstacles = Obstacles {
            voters: cloud.config.masters.voters(),
            volumes: cloud.volumes.list(),
            system_budgets: self.budgets.list_in(SYSTEM_NAMESPACE),
            are_most_silent,
        };
        self.closed_zones.observe(&nodes);
        self.calls.collect();
        for group in &mut groups {
            self.advance(group, &workloads, &obstacles).await?;
            scale_up::fill_to_minimum(group, &self.closed_zones, cloud.now());
        }
        self.scale(&mut groups, &nodes, &workloads, &obstacles).await;
        self.strays.report(&mut groups);

        let mut result = Ok(());
        for group in &mut groups {
            match self.write(group).await {
                Ok(()) => effects::carry_out(&cloud, &mut self.calls, group, &workloads).await,
                failed => result = failed,
            }
        }
        result?;
        let machines = groups.iter().flat_map(|group| &group.status.machines);
        let changing: HashSet<&str> = machines.filter(|one| one.phase != Phase::Running).map(|one| one.name.as_str()).collect();
        self.calls.forget_unless(|machine| changing.contains(machine));
        Ok(if changing.is_empty() { QUIET_INTERVAL } else { BUSY_INTERVAL })
    }

    async fn advance(&mut self, group: &mut Group, workloads: &Workloads, obstacles: &Obstacles) -> Result<(), ControllerError> {
        let now = self.cloud.now();
        for machine in group.status.machines.clone() {
            if let Some(error) = self.calls.error(&machine.name)
                && machine.phase != Phase::Running
            {
                group.problem.get_or_insert(Finding::fails("PluginFailed", format!("{}: {error}", machine.name)));
            }
            let node = self.cloud.node(&machine.name);
            if machine.phase == Phase::Removing && self.calls.state(&machine.name, Operation::RemoveMachine).has_succeeded {
                self.delete_node(node.as_deref()).await?;
                group.status.machines.retain(|other| other.name != machine.name);
                group.events.push((EventKind::Normal, "RemovedMachine", format!("Removed {}", machine.name)));
                continue;
            }
            let obstacle = match machine.phase {
                Phase::Running | Phase::Removing => None,
                Phase::Missing if group.is_gone_at_provider(&machine.name) => None,
                Phase::Unreachable => {
                    let pods = workloads.get(&machine.name).map(Vec::as_slice).unwrap_or_default();
                    node.as_deref().and_then(|node| obstacles.to_giving_up(node, pods))
                }
                _ => obstacles.to_removal(&machine.name, node.as_deref()),
            };
            if let Some(why) = &obstacle
                && matches!(machine.phase, Phase::Unreachable | Phase::Missing | Phase::Draining)
            {
                group.problem.get_or_insert(Finding::fails("Blocked", format!("{} stays: {why}", machine.name)));
            }
            let phase = next_phase(Observed {
                phase: machine.phase,
                age: age(&machine, now),
                node: node_state(node.as_deref(), workloads, now),
                call: self.calls.state(&machine.name, Operation::AddMachine),
                join_timeout: Duration::from_secs(group.object.spec.join_timeout_seconds.into()),
                is_wanted: !is_deleting(&group.object.metadata),
                must_stay: obstacle.is_some(),
            });
            if phase != machine.phase {
                self.enter(group, &machine, phase, node.as_deref());
            }
        }
        Ok(())
    }

    fn enter(&mut self, group: &mut Group, machine: &GroupMachine, phase: Phase, node: Option<&Node>) {
        group.set_phase(&machine.name, phase, self.cloud.now());
        match (machine.phase, phase) {
            (Phase::Requested | Phase::Joining, Phase::Running) => {
                group.status.allocatable.extend(node.map(template::allocatable).unwrap_or_default());
            }
            (Phase::Requested | Phase::Joining, Phase::Removing) if !is_deleting(&group.object.metadata) => {
                self.closed_zones.pause(group.name(), &machine.zone);
                let why = self
                    .calls
                    .error(&machine.name)
                    .map_or("its node did not become ready in time".to_owned(), ToString::to_string);
                group.events.push((EventKind::Warning, "MachineFailed", format!("Giving up on {}: {why}", machine.name)));
            }
            (Phase::Running, Phase::Unreachable) => {
                let message = format!("{} sends no heartbeats, and no longer counts for the group's size", machine.name);
                group.events.push((EventKind::Warning, "MachineUnreachable", message));
            }
            (Phase::Unreachable, Phase::Removing) => {
                group.events.push((
                    EventKind::Warning,
                    "RemovingMachine",
                    format!("Removing {}: it is unreachable", machine.name),
                ));
            }
            (Phase::Draining, Phase::Running) => {
                group.events.push((
                    EventKind::Warning,
                    "DrainFailed",
                    format!("{} stays: its pods could not be evicted, or removing it would lose something", machine.name),
                ));
            }
            _ => {}
        }
    }

    async fn delete_node(&self, node: Option<&Node>) -> Result<(), ControllerError> {
        let Some(node) = node else { return Ok(()) };
        match writes::delete(&self.cloud.config.client, node, &DeleteParams::default()).await {
            Err(error) if is_not_found(&error) => Ok(()),
            deleted => deleted.doing(|| format!("deleting the node {}", name(&node.metadata))),
        }
    }

    async fn scale(&mut self, groups: &mut [Group], nodes: &[Arc<Node>], workloads: &Workloads, obstacles: &Obstacles) {
        let cloud = self.cloud.clone();
        let Some(forecasts) = &cloud.config.forecasts else {
            let problem =
                Finding::fails("NoScheduler", "the scheduler is disabled, so machines are only added up to the minimum");
            for group in groups.iter_mut() {
                group.problem.get_or_insert(problem.clone());
            }
            return;
        };
        let mut candidates = self.idleness.candidates(&cloud, groups, workloads, obstacles, self.closed_zones.lost.is_empty());
        // The pods of one drain need their room before the next is planned.
        if groups.iter().flat_map(|group| &group.status.machines).any(|machine| machine.phase == Phase::Draining) {
            candidates.clear();
        }
        let could_grow = !self.unschedulable.lock().is_empty() && groups.iter().any(|group| group.room() > 0);
        if candidates.is_empty() && !could_grow {
            return;
        }
        let Some(mut forecast) = forecasts.get().await else { return };
        forecast.set_daemons(&self.daemon_sets.list().iter().filter_map(|set| template::daemon_pod(set)).collect::<Vec<_>>());
        scale_up::grow(groups, &mut forecast, nodes, &self.closed_zones, cloud.now());
        scale_down::shrink(&cloud, groups, candidates, (workloads, &mut self.idleness), &mut forecast);
    }

    async fn with_finalizer(&self, group: MachineGroup) -> Result<MachineGroup, ControllerError> {
        let mut finalizers = group.metadata.finalizers.clone().unwrap_or_default();
        if is_deleting(&group.metadata) || finalizers.iter().any(|finalizer| finalizer == FINALIZER) {
            return Ok(group);
        }
        finalizers.push(FINALIZER.to_owned());
        self.set_finalizers(&group, &finalizers).await
    }

    async fn set_finalizers(&self, group: &MachineGroup, finalizers: &[String]) -> Result<MachineGroup, ControllerError> {
        let name = name(&group.metadata);
        let patch = json!({ "metadata": { "resourceVersion": group.metadata.resource_version, "finalizers": finalizers } });
        self.api.patch(name, &PatchParams::default(), &Patch::Merge(patch)).await.doing(|| format!("changing the group {name}"))
    }

    async fn write(&self, group: &mut Group) -> Result<(), ControllerError> {
        let Group { object, status, problem, events, .. } = group;
        status.size = status.machines.len();
        status.running = status.machines.iter().filter(|machine| machine.phase == Phase::Running).count();
        let ready = problem.clone().unwrap_or_else(|| Finding::holds("Works", ""));
        if conditions::set(&mut status.conditions, "Ready", &ready, self.cloud.now()) && !ready.holds {
            events.push((EventKind::Warning, ready.reason, ready.message));
        }
        if *status != object.status {
            let patch = json!({ "metadata": { "resourceVersion": object.metadata.resource_version }, "status": status });
            let name = name(&object.metadata).to_owned();
            let written = self.api.patch_status(&name, &PatchParams::default(), &Patch::Merge(patch)).await;
            *object = written.doing(|| format!("writing the status of the group {name}"))?;
        }
        for (kind, reason, message) in events.drain(..) {
            self.cloud.recorder.event(&*object, kind, reason, message);
        }
        let mut finalizers = object.metadata.finalizers.clone().unwrap_or_default();
        if is_deleting(&object.metadata) && status.machines.is_empty() && finalizers.iter().any(|one| one == FINALIZER) {
            finalizers.retain(|one| one != FINALIZER);
            self.set_finalizers(object, &finalizers).await?;
        }
        Ok(())
    }
}
