//! Replaces the pods of lost machines, make before break. A pod gets the condition `trireme.io/Lost`, so that its owner starts
//! another one. It is deleted when that one is available, and loses the condition if its machine returns first. All state that
//! matters is in the pods, so a new leader can go on.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use futures::StreamExt;
use k8s_openapi::api::core::v1::Node;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};
use trireme_controlloop::meta::{controller_of, name, uid};
use trireme_placement::{eviction_marks::is_protected, nodes::taints, pod_summary::PodSummary, zones::zone_label};

use super::{
    controller::{Controller, FollowedPods},
    lost_pods::{LostPod, LostPodAction, Replicas, next_steps},
    outages::{MachineState, ObservedNode, Outages},
    pod_writes::{self, LostPodWrite},
    policy::{Fate, PodOnSilentNode, has_own_toleration},
    state::are_most_down,
    suspicion::Suspicion,
    workloads::Workload,
};
use crate::{
    common::{
        pause, pod_status,
        zones::{
            held_pods::Held,
            lost::{is_kept_from_preempting, is_lost},
        },
    },
    node_lifecycle::{PodIndex, UNREACHABLE, is_unknown, node_of},
};

const PASS_INTERVAL: Duration = Duration::from_millis(500);
/// A pod whose node returns must be restored before the scheduler puts its replacement on that same node.
const MIN_PAUSE: Duration = Duration::from_millis(20);
const CONCURRENT_REQUESTS: usize = 16;

struct Replacer<'a> {
    controller: &'a Controller,
    index: Arc<PodIndex>,
    /// The lost pods, and the replacements that may not preempt.
    marked: FollowedPods,
    outages: Outages,
}

/// What one pass has decided.
#[derive(Default)]
struct Plan {
    writes: Vec<(Arc<PodSummary>, LostPodWrite)>,
    held: Held,
    visited_pods: usize,
}

/// Runs until it is dropped.
pub async fn run(controller: &Controller, suspicion: &Suspicion) {
    let mut replacer = Replacer {
        controller,
        index: PodIndex::follow(controller.pods.clone()),
        marked: FollowedPods::new(&controller.pods, |pod| is_lost(pod) || is_kept_from_preempting(pod)),
        outages: Outages::default(),
    };
    let nodes_changed = Arc::new(Notify::new());
    let sender = nodes_changed.clone();
    controller.nodes.on_later_change_of(|node| is_unknown(node).then_some(()), move || sender.notify_one());
    tokio::join!(controller.pods.synced(), controller.zones_known());
    loop {
        let mut nodes = controller.nodes.list();
        replacer.observe(&nodes, suspicion);
        nodes.retain(|node| is_unknown(node));
        let Plan { writes, held, visited_pods } = replacer.plan(&nodes);
        controller.context.held_pods.set(held);
        let write =
            |(pod, write): (Arc<PodSummary>, LostPodWrite)| async move { pod_writes::carry_out(controller, &pod, write).await };
        futures::stream::iter(writes).for_each_concurrent(CONCURRENT_REQUESTS, write).await;
        sleep(pause::after_pods(visited_pods, pause::after_nodes(controller.nodes.count(), MIN_PAUSE))).await;
        tokio::select! {
            () = nodes_changed.notified() => {}
            () = replacer.marked.until_any(), if visited_pods == 0 => {}
            () = sleep(PASS_INTERVAL), if visited_pods > 0 || !nodes.is_empty() => {}
        }
    }
}

fn takes_pods(node: &Node) -> bool {
    !taints(node).iter().any(|taint| taint.effect == "NoSchedule" && is_unready_taint(&taint.key))
}

fn is_unready_taint(key: &str) -> bool {
    [UNREACHABLE, "node.kubernetes.io/not-ready"].contains(&key)
}

impl Replacer<'_> {
    fn observe(&mut self, nodes: &[Arc<Node>], suspicion: &Suspicion) {
        let verdict = suspicion.verdict.borrow().clone();
        let mut observed = Vec::with_capacity(nodes.len());
        for node in nodes {
            let name = name(&node.metadata);
            observed.push(ObservedNode {
                name,
                zone: zone_label(node),
                is_unknown: is_unknown(node),
                is_confirmed: verdict.lost_machines.contains(name),
                takes_pods: takes_pods(node),
            });
        }
        self.outages.update(&observed, self.controller.workloads.cluster_policy().machines_per_minute, Instant::now());
    }

    fn plan(&self, silent_nodes: &[Arc<Node>]) -> Plan {
        let mut plan = Plan::default();
        plan.held.keeps_all = are_most_down(self.controller.zones.borrow().values());
        for node in silent_nodes {
            self.plan_for_node(node, &mut plan);
        }
        let mut by_owner: BTreeMap<String, Vec<Arc<PodSummary>>> = BTreeMap::new();
        for pod in self.marked.list() {
            plan.visited_pods += 1;
            let owner = controller_of(&pod.metadata).map_or(uid(&pod.metadata), |owner| &owner.uid);
            by_owner.entry(owner.to_owned()).or_default().push(pod);
        }
        for marked in by_owner.into_values() {
            self.plan_for_workload(marked, &mut plan);
        }
        // The first ones get the room that is left.
        plan.writes.sort_by_key(|(pod, _)| Reverse(pod.spec.as_ref().map_or(0, |spec| spec.priority)));
        plan
    }

    fn plan_for_node(&self, node: &Node, plan: &mut Plan) {
        let controller = self.controller;
        let machine = self.outages.machine(name(&node.metadata), Instant::now());
        let zone = zone_label(node);
        let is_zone_down = !zone.is_empty() && controller.zones.borrow().get(zone).is_some_and(|zone| zone.state.is_down());
        let silent_for = controller.silent_for(node);
        for pod in self.index.pods(name(&node.metadata)).into_iter().filter(|pod| pod_status::is_active(pod)) {
            plan.visited_pods += 1;
            let workload = controller.workloads.of(&pod);
            let policy = controller.workloads.policy(&pod, workload.as_ref());
            let template = workload.as_ref().and_then(Workload::pod_spec);
            let of_pod = pod.spec.as_ref().and_then(|spec| spec.tolerations.as_deref()).unwrap_or_default();
            let of_template = template.and_then(|template| template.tolerations.as_deref()).unwrap_or_default();
            let facts = PodOnSilentNode {
                on_loss: policy.on_loss,
                has_own_toleration: has_own_toleration(of_pod, of_template),
                is_replaceable: !is_protected(&pod.metadata) && workload.is_some_and(|workload| workload.may_run_twice(&pod)),
                is_due: machine == MachineState::Gone { is_due: true } && !plan.held.keeps_all,
                is_zone_down,
                silent_for,
            };
            match facts.fate() {
                Fate::Replace if !is_lost(&pod) => {
                    plan.writes.push((pod, LostPodWrite::MarkLost));
                    // A second write would conflict with the first one.
                    continue;
                }
                Fate::Hold => _ = plan.held.kept.insert(uid(&pod.metadata).to_owned()),
                Fate::Replace | Fate::AsInKubernetes => {}
            }
            match policy.not_ready_after {
                Some(delay) if silent_for < delay => _ = plan.held.kept_ready.insert(uid(&pod.metadata).to_owned()),
                Some(_) if matches!(machine, MachineState::Gone { .. }) && pod_status::is_ready(&pod) => {
                    plan.writes.push((pod, LostPodWrite::MarkNotReady));
                }
                _ => {}
            }
        }
    }

    /// `marked` are pods of one owner.
    fn plan_for_workload(&self, marked: Vec<Arc<PodSummary>>, plan: &mut Plan) {
        let controller = self.controller;
        let workload = marked.first().and_then(|pod| controller.workloads.of(pod));
        let (lost, replacements): (Vec<_>, Vec<_>) = marked.into_iter().partition(|pod| is_lost(pod));
        let steps = match &workload {
            Some(workload) => self.steps_of(workload, &lost, plan),
            None => vec![LostPodAction::Restore; lost.len()],
        };
        let mut waiting_for_room = 0;
        for (pod, step) in lost.into_iter().zip(steps) {
            waiting_for_room += usize::from(step == LostPodAction::Restore || !self.may_preempt_for(&pod, workload.as_ref()));
            match step {
                LostPodAction::Keep => _ = plan.held.kept.insert(uid(&pod.metadata).to_owned()),
                LostPodAction::Wait => {}
                LostPodAction::Delete => plan.writes.push((pod, LostPodWrite::Delete)),
                LostPodAction::Restore => plan.writes.push((pod, LostPodWrite::Restore)),
            }
        }
        // The owner is about to delete the pods that it has too many of.
        let surplus =
            workload.as_ref().map_or(0, |workload| self.counted_pods(workload).len().saturating_sub(workload.replicas()));
        plan.writes
            .extend(replacements.into_iter().skip(waiting_for_room + surplus).map(|pod| (pod, LostPodWrite::AllowPreemption)));
    }

    fn counted_pods(&self, workload: &Workload) -> Vec<Arc<PodSummary>> {
        let mut pods = self.controller.pods.controlled_by(uid(workload.owner()));
        pods.retain(|pod| pod_status::is_active(pod) && !is_lost(pod));
        pods
    }

    fn steps_of(&self, workload: &Workload, lost: &[Arc<PodSummary>], plan: &mut Plan) -> Vec<LostPodAction> {
        let machine = |pod: &PodSummary| self.outages.machine(node_of(pod).unwrap_or_default(), Instant::now());
        let mut others = self.counted_pods(workload);
        plan.visited_pods += others.len();
        // A pod on a silent node may still show as ready.
        others.retain(|pod| matches!(machine(pod), MachineState::Back(_)));
        let now = self.controller.now();
        let replicas = Replicas {
            wanted: workload.replicas(),
            running: others.iter().filter(|pod| pod_status::phase(pod) == "Running").count(),
            available: others.iter().filter(|pod| pod_status::is_available(pod, workload.min_ready_seconds(), now)).count(),
        };
        let lost: Vec<LostPod> =
            lost.iter().map(|pod| LostPod { machine: machine(pod), is_ready: pod_status::is_ready(pod) }).collect();
        next_steps(&lost, replicas)
    }

    fn may_preempt_for(&self, lost: &PodSummary, workload: Option<&Workload>) -> bool {
        let controller = self.controller;
        let node = controller.node_of(lost);
        let taints = node.as_deref().map(taints).unwrap_or_default();
        controller.workloads.policy(lost, workload).when_full.allows_preemption(taints, controller.now())
    }
}
