//! Takes pods from the queue and decides what happens to them.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use trireme_controlloop::ObjectKey;
use trireme_placement::volumes::VolumeWrite;

use super::SchedulerCore;
use crate::{
    action::{Action, GroupCondition, SCHEDULER_ERROR, UNSCHEDULABLE},
    awaiting_volumes::PodAwaitingVolumes,
    devices::{
        demand::DeviceObstacle,
        writes::{ClaimRelease, ReleaseCause},
    },
    diagnosis::Diagnosis,
    pod::PodInfo,
    pod_groups::Reported,
    queueing_hints::equivalence_key,
    rejection::Plugin,
    reservation::Reservation,
};

/// The shortest time between two attempts to place a PodGroup.
const GROUP_BACKOFF: Duration = Duration::from_secs(1);
/// A pod that waits for a claim from a template is not reported in its first attempts. It needs two if all goes well.
const QUIET_ATTEMPTS: u32 = 2;

impl SchedulerCore {
    /// The next action, if there is one. A pod that fits is assigned to its node at once, before the binding is written.
    pub fn next(&mut self, now: Duration) -> Option<Action> {
        while self.is_ready() && self.pending_actions.is_empty() {
            let pod = self.queue.pop(now)?;
            match pod.group.clone() {
                Some(group) => self.schedule_group(pod, &group, now),
                None => self.schedule_pod(pod, now),
            }
        }
        self.pending_actions.pop_front()
    }

    fn schedule_pod(&mut self, pod: Arc<PodInfo>, now: Duration) {
        let decision = self.algorithm.schedule(&pod, &mut self.cluster);
        let diagnosis = match Reservation::assume(&pod, decision, &mut self.cluster, self.algorithm.rng()) {
            Ok(reservation) => return self.start_binding(reservation, now),
            Err(diagnosis) => diagnosis,
        };
        let is_transient =
            matches!(diagnosis.device_obstacle.as_deref(), Some(DeviceObstacle::Transient(_) | DeviceObstacle::Unlisted(_)));
        if is_transient && self.queue.attempts(&pod.uid).count <= QUIET_ATTEMPTS {
            self.release_stale_resource_claims(&pod);
            self.queue.wake_next_peer(&pod.uid, now);
            return self.queue.back_off(&pod.uid, now);
        }
        self.handle_unschedulable(pod, diagnosis, now);
    }

    fn start_binding(&mut self, reservation: Reservation, now: Duration) {
        self.assumed.insert(Arc::clone(&reservation.pod.uid));
        self.queue.wake_next_peer(&reservation.pod.uid, now);
        if reservation.resource_claim_writes.is_empty() {
            self.bind_volumes_then_pod(reservation.pod, reservation.node, reservation.volume_writes, now);
        } else {
            self.reserve_claims(reservation);
        }
    }

    /// Binds the pod at once if all its PVCs are bound (`writes` is `None`). Otherwise the pod awaits its volumes first.
    pub(super) fn bind_volumes_then_pod(
        &mut self,
        pod: Arc<PodInfo>,
        node: Arc<str>,
        writes: Option<Vec<VolumeWrite>>,
        now: Duration,
    ) {
        let Some(writes) = writes else {
            self.pending_actions.push_back(Action::Bind { pod, node });
            return;
        };
        self.awaiting_volumes.add(PodAwaitingVolumes { pod: Arc::clone(&pod), node, since: now });
        self.pending_actions.push_back(Action::BindVolumes { pod, writes });
    }

    /// Handles a pod that fits no node: searches for pods to preempt if that can help, nominates the pod for the node of the
    /// plan, marks the pod as unschedulable in the queue, and reports why. The driver deletes the victims as a part of that
    /// report.
    fn handle_unschedulable(&mut self, pod: Arc<PodInfo>, diagnosis: Diagnosis, now: Duration) {
        let is_possible = diagnosis.nodes > 0
            && pod.profile.preemption.is_some()
            && !diagnosis.is_error()
            && diagnosis.claim_to_deallocate.is_none();
        let mut preemption = None;
        let mut why_no_preemption = None;
        if is_possible {
            self.preemption_attempts += 1;
            match self.algorithm.preempt(&pod, &mut self.cluster, &diagnosis) {
                Ok(plan) => preemption = Some(plan),
                Err(why) => why_no_preemption = Some(why),
            }
        }
        let message = diagnosis.message(why_no_preemption.as_ref());
        let mut no_longer_nominated = Vec::new();
        if let Some(plan) = &preemption {
            no_longer_nominated = self.cluster.remove_lower_nominations(&plan.node, pod.priority);
            self.cluster.nominate(&pod, Some(&plan.node));
        }
        let reason = if diagnosis.is_error() { SCHEDULER_ERROR } else { UNSCHEDULABLE };
        self.mark_unschedulable(&pod, diagnosis.plugins, now);
        if let Some(key) = diagnosis.claim_to_deallocate {
            self.release_claims(&pod, vec![ClaimRelease { key: *key, cause: ReleaseCause::InTheWay }]);
        }
        self.pending_actions.push_back(Action::ReportUnschedulable { pod, message, reason, preemption, no_longer_nominated });
    }

    fn mark_unschedulable(&mut self, pod: &Arc<PodInfo>, plugins: BTreeSet<Plugin>, now: Duration) {
        let class_key = equivalence_key(pod, &plugins, self.cluster.nominated_node(&pod.uid), self.cluster.devices());
        self.queue.mark_unschedulable(pod, plugins, class_key, now);
        self.release_stale_resource_claims(pod);
    }

    /// Schedules a pod together with as many of its group as must get a node at once.
    fn schedule_group(&mut self, pod: Arc<PodInfo>, key: &ObjectKey, now: Duration) {
        let Some(group) = self.groups.0.get_mut(key) else {
            let message = format!("waiting for the pod group {:?} to be created", key.name);
            return self.reject(pod, message, [Plugin::GangScheduling].into(), now);
        };
        if group.has_claims {
            let message = format!("the pod group {:?} has resourceClaims, which the scheduler does not support", key.name);
            return self.reject(pod, message, [Plugin::GangScheduling].into(), now);
        }
        let needed = group.needed(key, &self.cluster);
        if needed == 1 && !group.has_topology() {
            self.schedule_pod(pod, now);
            return self.report_group(key, self.cluster.groups.count(key) > 0, "no node fits the first pod");
        }
        if self.queue.members(key).len() + 1 < needed {
            let message = "waiting for minCount pods from a gang to appear in scheduling queue".to_owned();
            return self.reject(pod, message, [Plugin::GangScheduling].into(), now);
        }
        if now < group.retry_at {
            return self.queue.back_off(&pod.uid, now);
        }
        let mut pods = vec![pod];
        if needed > 1 {
            pods.extend(self.queue.members(key).cloned());
        }
        for other in &pods[1..] {
            self.queue.start_attempt(&other.uid, now);
        }
        match group.place(key, &pods, &mut self.algorithm, &mut self.cluster) {
            Ok(reservations) => {
                let placed: HashSet<Arc<str>> = reservations.iter().map(|it| Arc::clone(&it.pod.uid)).collect();
                for reservation in reservations {
                    self.start_binding(reservation, now);
                }
                for pod in pods.iter().filter(|pod| !placed.contains(&pod.uid)) {
                    self.queue.activate(&pod.uid);
                }
                self.report_group(key, true, "");
            }
            Err(why) => {
                if needed > 1 {
                    group.retry_at = now + GROUP_BACKOFF;
                }
                let message = format!("pod group is unschedulable: {why}");
                // Without plugins, every event leads to another attempt.
                for pod in pods {
                    self.reject(pod, message.clone(), BTreeSet::new(), now);
                }
                self.report_group(key, false, &message);
            }
        }
    }

    fn reject(&mut self, pod: Arc<PodInfo>, message: String, plugins: BTreeSet<Plugin>, now: Duration) {
        self.mark_unschedulable(&pod, plugins, now);
        self.pending_actions.push_back(Action::ReportUnschedulable {
            pod,
            message,
            reason: UNSCHEDULABLE,
            preemption: None,
            no_longer_nominated: Vec::new(),
        });
    }

    /// A group that was scheduled once stays so, even if a later pod does not fit.
    fn report_group(&mut self, key: &ObjectKey, is_scheduled: bool, why_not: &str) {
        let Some(group) = self.groups.0.get_mut(key) else { return };
        match (group.reported, is_scheduled) {
            (Reported::Scheduled, _) | (Reported::Unschedulable, false) => return,
            (_, true) => group.reported = Reported::Scheduled,
            (Reported::Nothing, false) => group.reported = Reported::Unschedulable,
        }
        let condition =
            if is_scheduled { GroupCondition::Scheduled } else { GroupCondition::Unschedulable { message: why_not.to_owned() } };
        self.pending_actions.push_back(Action::ReportGroup { group: key.clone(), condition });
    }
}
