//! Finds the workloads that have too few pods in a zone that has returned, and starts their moves: one at a time for each
//! workload.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use tokio::time::{Instant, interval};
use trireme_controlloop::{
    ObjectKey,
    meta::{controller_of, uid},
};
use trireme_placement::{
    eviction_marks::is_protected,
    pod_summary::PodSummary,
    zones::{Demand, Room, ZoneStatus},
};

use super::{
    budget::Budget,
    controller::{Controller, FollowedPods},
    one_move::{
        MoveOutcome, {self},
    },
    policy::OnReturn,
    spread::PodsByZone,
    state::has_settled,
    workloads::Workload,
};
use crate::{
    common::{
        pause, pod_status,
        zones::{lost::is_lost, moving::MoveStep},
    },
    node_lifecycle::zone_of,
    replica_set::{Spread, rank_for_deletion},
};

const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// How long a zone waits for workloads that are in a rollout or have pods that are not ready.
const ROLLOUT_WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// What a workload needs for one zone.
enum Need {
    Nothing,
    /// It has too few pods there, but must not move one now.
    Later,
    Move(Arc<PodSummary>),
}

/// Workloads are known by the UIDs of the pods' owners.
struct Mover<'a> {
    controller: &'a Controller,
    /// The pods with the mark of a move.
    marked: FollowedPods,
    moving: HashSet<String>,
    /// Their last move has failed. They try again after the next loss of a zone.
    given_up: HashSet<String>,
    /// How many moves the rate allows now.
    allowance: f64,
    last_progress: Instant,
}

/// Runs until it is dropped.
pub async fn run(controller: &Controller, budget: &Budget) {
    let mut mover = Mover {
        controller,
        marked: FollowedPods::new(&controller.pods, |pod| MoveStep::of(pod).is_some()),
        moving: HashSet::new(),
        given_up: HashSet::new(),
        allowance: 1.0,
        last_progress: Instant::now(),
    };
    controller.pods.synced().await;
    let mut moves = FuturesUnordered::new();
    let mut passes = interval(PASS_INTERVAL);
    loop {
        tokio::select! {
            Some((owner, outcome)) = moves.next() => mover.end(owner, outcome),
            _ = passes.tick() => {
                let pause = pause::after_pods(controller.pods.count(), PASS_INTERVAL);
                passes.reset_after(pause);
                for (owner, pod) in mover.pass(budget, pause) {
                    moves.push(async move { (owner, one_move::carry_out(controller, pod).await) });
                }
            }
        }
    }
}

impl Mover<'_> {
    fn end(&mut self, owner: String, outcome: MoveOutcome) {
        self.moving.remove(&owner);
        if outcome == MoveOutcome::Failed {
            self.given_up.insert(owner);
        }
    }

    /// Returns the moves that begin now. `pause` is the time until the next pass.
    fn pass(&mut self, budget: &Budget, pause: Duration) -> Vec<(String, Arc<PodSummary>)> {
        let mut begun = self.adopt_marked();
        let controller = self.controller;
        let policy = controller.workloads.cluster_policy();
        let per_pass = f64::from(policy.moves_per_minute) * pause.as_secs_f64() / 60.0;
        self.allowance = (self.allowance + per_pass).min(per_pass.max(1.0));
        let zones = controller.zones.borrow().clone();
        let settled: Vec<&ZoneStatus> =
            zones.values().filter(|zone| has_settled(zone, policy.settle, controller.now())).collect();
        if settled.is_empty() {
            self.given_up.clear();
        }
        if settled.is_empty() || budget.is_in_use(controller) || !self.moving.is_empty() {
            self.last_progress = Instant::now();
        }
        if budget.is_in_use(controller) {
            return begun;
        }
        for zone in settled {
            if self.plan_for(zone, &mut begun)
                && let Some(since) = &zone.since
            {
                controller.spread_zones.send_modify(|spread| {
                    spread.insert(zone.label.clone(), since.0);
                });
            }
        }
        begun
    }

    fn adopt_marked(&mut self) -> Vec<(String, Arc<PodSummary>)> {
        let mut adopted = Vec::new();
        for pod in self.marked.list() {
            let owner = controller_of(&pod.metadata).map_or(uid(&pod.metadata), |owner| &owner.uid).to_owned();
            if self.moving.insert(owner.clone()) {
                adopted.push((owner, pod));
            }
        }
        adopted
    }

    /// Adds moves into the zone to `begun`. Returns whether nothing is left to do for it.
    fn plan_for(&mut self, zone: &ZoneStatus, begun: &mut Vec<(String, Arc<PodSummary>)>) -> bool {
        let mut is_done = self.moving.is_empty();
        let mut room = None;
        for workload in self.controller.workloads.replicated() {
            let owner = uid(workload.owner());
            if self.moving.contains(owner) || self.given_up.contains(owner) {
                continue;
            }
            match self.need(&workload, &zone.label, &mut room) {
                Need::Nothing => {}
                Need::Later => is_done &= self.last_progress.elapsed() >= ROLLOUT_WAIT_TIMEOUT,
                Need::Move(_) if self.allowance < 1.0 => {
                    self.last_progress = Instant::now();
                    return false;
                }
                Need::Move(pod) => {
                    self.allowance -= 1.0;
                    self.moving.insert(owner.to_owned());
                    begun.push((owner.to_owned(), pod));
                    is_done = false;
                }
            }
        }
        is_done
    }

    /// `room` is computed when it is first needed.
    fn need(&self, workload: &Workload, target: &str, room: &mut Option<Room>) -> Need {
        let controller = self.controller;
        let mut pods = controller.pods.controlled_by(uid(workload.owner()));
        pods.retain(|pod| pod_status::is_active(pod) && !is_lost(pod));
        let by_zone: PodsByZone = pods.iter().filter_map(|pod| controller.zone_of(pod)).collect();
        let (Some(fullest), Some(template)) = (by_zone.fullest_beyond(target), workload.pod_spec()) else { return Need::Nothing };
        let may_move = |pod: &Arc<PodSummary>| {
            controller.zone_of(pod).as_deref() == Some(fullest)
                && workload.may_run_twice(pod)
                && !is_protected(&pod.metadata)
                && controller.workloads.policy(pod, Some(workload)).on_return == OnReturn::Move
        };
        let mut candidates: Vec<Arc<PodSummary>> = pods.iter().filter(|pod| may_move(pod)).cloned().collect();
        let spread = Spread::of(&pods, |node| controller.nodes.get(&ObjectKey::new("", node)).map(|node| zone_of(&node)));
        let now = controller.now();
        rank_for_deletion(&mut candidates, &spread, now);
        let Some(pod) = candidates.into_iter().next() else { return Need::Nothing };
        if !workload.may_surge() {
            return Need::Nothing;
        }
        if !room.get_or_insert_with(|| controller.room()).take(&Demand::of(&pod, template), |zone| zone == target) {
            return Need::Nothing;
        }
        let is_complete = pods.len() == workload.replicas()
            && pods.iter().all(|pod| pod_status::is_available(pod, workload.min_ready_seconds(), now));
        if is_complete && !workload.is_rolling_out() { Need::Move(pod) } else { Need::Later }
    }
}
