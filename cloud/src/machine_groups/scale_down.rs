//! Chooses the machines to drain: those that have been idle for long enough, and those above a group's maximum.

use std::{collections::HashMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Node;
use tokio::time::Instant;
use trireme_controlloop::{EventKind, conditions::Finding, meta::uid};
use trireme_placement::{nodes::is_ready, pod_summary::PodSummary};
use trireme_scheduler::{forecast::Forecast, node::NodeSpec};

use super::{group::Group, obstacles::Obstacles};
use crate::{
    context::{Cloud, is_workload, node_of},
    objects::Phase,
};

/// Machines without pods go this many at a time. One with pods goes alone.
const MAX_EMPTY_DRAINS: usize = 10;
/// Each costs a search for all its pods.
const MAX_TRIALS_PER_PASS: usize = 20;

/// The pods that would have to move, by node.
pub type Workloads = HashMap<String, Vec<Arc<PodSummary>>>;

/// Visits every pod of the cluster.
pub fn workloads(cloud: &Cloud, groups: &[Group]) -> Workloads {
    let machines = groups.iter().flat_map(|group| &group.status.machines);
    let mut by_node: Workloads = machines.map(|machine| (machine.name.clone(), Vec::new())).collect();
    if !by_node.is_empty() {
        for pod in cloud.pods.list().into_iter().filter(|pod| is_workload(pod)) {
            if let Some(pods) = node_of(&pod).and_then(|node| by_node.get_mut(node)) {
                pods.push(pod);
            }
        }
    }
    by_node
}

/// A machine that may be drained now, if its pods fit elsewhere.
pub struct Candidate {
    group: usize,
    machine: String,
    zone: String,
}

#[derive(Default)]
pub struct Idleness {
    since: HashMap<String, Instant>,
}

impl Idleness {
    /// `is_calm` is false while a zone is lost. Then machines only go if their group is too large.
    pub fn candidates(
        &mut self,
        cloud: &Cloud,
        groups: &mut [Group],
        workloads: &Workloads,
        obstacles: &Obstacles,
        is_calm: bool,
    ) -> Vec<Candidate> {
        let before = std::mem::take(&mut self.since);
        let mut candidates = Vec::new();
        for (position, group) in groups.iter_mut().enumerate() {
            let (min, max) = group.bounds();
            let size = group.staying().count();
            if size <= min || group.provider.is_none() {
                continue;
            }
            let idle_time = Duration::from_secs(group.object.spec.idle_seconds.into());
            for machine in group.status.machines.iter().filter(|machine| machine.phase == Phase::Running) {
                let Some(node) = cloud.node(&machine.name) else { continue };
                let Some(pods) = workloads.get(&machine.name) else { continue };
                if size <= max {
                    if !is_calm || !is_ready(&node) || !is_idle(&node, pods, group.object.spec.idle_percent) {
                        continue;
                    }
                    if pods.iter().any(|pod| obstacles.is_unbudgeted_system_pod(pod)) {
                        continue;
                    }
                    let since = before.get(&machine.name).copied().unwrap_or_else(Instant::now);
                    self.since.insert(machine.name.clone(), since);
                    if since.elapsed() < idle_time {
                        continue;
                    }
                }
                match obstacles.to_drain(&node, pods) {
                    None => {
                        candidates.push(Candidate { group: position, machine: machine.name.clone(), zone: machine.zone.clone() })
                    }
                    Some(why) if size > max => {
                        group.problem.get_or_insert(Finding::fails("Blocked", format!("{} stays: {why}", machine.name)));
                    }
                    Some(_) => {}
                }
            }
        }
        candidates
    }

    /// A machine that could not be vacated waits its idle time again, so that other machines are tried first.
    fn restart(&mut self, machine: &str) {
        self.since.remove(machine);
    }
}

/// A job on a GPU may request next to no CPU time and memory.
fn is_idle(node: &Node, pods: &[Arc<PodSummary>], percent: u32) -> bool {
    if pods.iter().any(|pod| pod.uses_devices()) {
        return false;
    }
    let allocatable = NodeSpec::new(node).allocatable;
    let is_below = |resource: &str, all_millis: i128| {
        let requested: i128 = pods.iter().map(|pod| i128::from(pod.request_millis(resource))).sum();
        requested * 100 < all_millis * i128::from(percent)
    };
    pods.is_empty()
        || is_below("cpu", allocatable.cpu_milli.into()) && is_below("memory", i128::from(allocatable.memory_bytes) * 1000)
}

/// Starts to drain candidates whose pods fit elsewhere. The fullest zone of a group loses a machine first.
pub fn shrink(
    cloud: &Cloud,
    groups: &mut [Group],
    mut candidates: Vec<Candidate>,
    (workloads, idleness): (&Workloads, &mut Idleness),
    forecast: &mut Forecast,
) {
    let mut drains = 0;
    for _ in 0..MAX_TRIALS_PER_PASS {
        let order = |candidate: &Candidate| {
            let pods = workloads[&candidate.machine].len();
            (pods > 0, std::cmp::Reverse(groups[candidate.group].count_in(&candidate.zone)), pods)
        };
        let Some(best) = (0..candidates.len()).min_by_key(|position| order(&candidates[*position])) else { return };
        let Candidate { group, machine, .. } = candidates.swap_remove(best);
        let group = &mut groups[group];
        let pods: Vec<&str> = workloads[&machine].iter().map(|pod| uid(&pod.metadata)).collect();
        if drains >= if pods.is_empty() { MAX_EMPTY_DRAINS } else { 1 } {
            return;
        }
        let (min, max) = group.bounds();
        let size = group.staying().count();
        // Above the maximum it goes even if its pods must wait for room. Their budgets still hold.
        if size <= min || !forecast.vacate(&machine, &pods) && size <= max {
            idleness.restart(&machine);
            continue;
        }
        let why = if size > max { "the group is above its maximum, or is being deleted" } else { "it is idle" };
        group.events.push((EventKind::Normal, "RemovingMachine", format!("Draining {machine}: {why}")));
        group.set_phase(&machine, Phase::Draining, cloud.now());
        drains += 1;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_machine_whose_device_is_in_use_is_not_idle() {
        let node = from_value(json!({ "metadata": {}, "status": { "allocatable": { "cpu": "8", "memory": "8Gi" } } })).unwrap();
        for (limits, claims, expected) in [
            (json!({ "cpu": "1" }), json!([]), true),
            (json!({ "nvidia.com/gpu": "0" }), json!([]), true),
            (json!({ "nvidia.com/gpu": "1" }), json!([]), false),
            (json!({}), json!([{ "name": "gpu", "resourceClaimName": "gpu" }]), false),
        ] {
            let spec = json!({ "containers": [{ "name": "c", "resources": { "limits": limits } }], "resourceClaims": claims });
            let pod = Arc::new(from_value(json!({ "metadata": {}, "spec": spec })).unwrap());
            assert_eq!(is_idle(&node, &[pod], 50), expected, "{spec}");
        }
    }
}
