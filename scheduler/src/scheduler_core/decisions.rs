//! Takes pods from the queue and decides what happens to them.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use trireme_controlloop::ObjectKey;

use super::SchedulerCore;
use crate::{
    action::Action, diagnosis::Diagnosis, pod::PodInfo, rejection::Plugin, reservation::Reservation, schedule::Decision,
    waiting_pods::WaitingPod,
};

/// The shortest time between two attempts to place a PodGroup.
const GROUP_BACKOFF: Duration = Duration::from_secs(1);

impl SchedulerCore {
    /// The next action, if there is one. A pod that fits is assigned to its node at once, before the binding is written.
    pub fn next(&mut self, now: Duration) -> Option<Action> {
        while self.is_ready() && self.due.is_empty() {
            let pod = self.queue.pop()?;
            match pod.group.clone() {
                Some(group) => self.schedule_group(pod, &group, now),
                None => self.schedule_pod(pod, now),
            }
        }
        self.due.pop_front()
    }

    fn schedule_pod(&mut self, pod: Arc<PodInfo>, now: Duration) {
        match self.algorithm.schedule(&pod, &mut self.cluster) {
            Decision::Node(node) => {
                let reservation = Reservation::make(pod, node, &mut self.cluster);
                self.start_binding(reservation, now);
            }
            Decision::Unschedulable(diagnosis) => self.try_preemption(pod, diagnosis, now),
        }
    }

    fn start_binding(&mut self, Reservation { pod, node, volume_writes }: Reservation, now: Duration) {
        self.assumed.insert(Arc::clone(&pod.uid));
        self.queue.wake_next(&pod.uid, now);
        let Some(writes) = volume_writes else { return self.due.push_back(Action::Bind { pod, node }) };
        self.waiting.add(WaitingPod { pod: Arc::clone(&pod), node, since: now });
        self.due.push_back(Action::BindVolumes { pod, writes });
    }

    fn try_preemption(&mut self, pod: Arc<PodInfo>, diagnosis: Diagnosis, now: Duration) {
        let is_possible = diagnosis.nodes > 0 && pod.profile.preemption.is_some();
        let result = is_possible.then(|| self.algorithm.preempt(&pod, &mut self.cluster, &diagnosis));
        let message = diagnosis.message(result.as_ref().and_then(|result| result.as_ref().err()).map(String::as_str));
        let preemption = result.and_then(Result::ok);
        let mut no_longer_nominated = Vec::new();
        if let Some(plan) = &preemption {
            no_longer_nominated = self.cluster.remove_lower_nominations(&plan.node, pod.priority);
            self.cluster.nominate(&pod, Some(&plan.node));
        }
        self.queue.mark_unschedulable(&pod, diagnosis.plugins, self.cluster.nominated_node(&pod.uid), now);
        self.due.push_back(Action::ReportUnschedulable { pod, message, preemption, no_longer_nominated });
    }

    /// Schedules a pod together with as many of its group as must get a node at once.
    fn schedule_group(&mut self, pod: Arc<PodInfo>, key: &ObjectKey, now: Duration) {
        let Some(group) = self.groups.0.get_mut(key) else {
            let message = format!("waiting for the pod group {:?} to be created", key.name);
            return self.reject(pod, message, [Plugin::GangScheduling].into(), now);
        };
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
        pods[1..].iter().for_each(|other| self.queue.start_attempt(&other.uid));
        match group.place(key, &pods, &mut self.algorithm, &mut self.cluster) {
            Ok(reservations) => {
                let placed: HashSet<Arc<str>> = reservations.iter().map(|it| Arc::clone(&it.pod.uid)).collect();
                reservations.into_iter().for_each(|reservation| self.start_binding(reservation, now));
                pods.iter().filter(|pod| !placed.contains(&pod.uid)).for_each(|pod| self.queue.activate(&pod.uid));
                self.report_group(key, true, "");
            }
            Err(why) => {
                if needed > 1 {
                    group.retry_at = now + GROUP_BACKOFF;
                }
                let message = format!("pod group is unschedulable: {why}");
                // Without plugins, every event leads to another attempt.
                pods.into_iter().for_each(|pod| self.reject(pod, message.clone(), BTreeSet::new(), now));
                self.report_group(key, false, &message);
            }
        }
    }

    fn reject(&mut self, pod: Arc<PodInfo>, message: String, plugins: BTreeSet<Plugin>, now: Duration) {
        self.queue.mark_unschedulable(&pod, plugins, self.cluster.nominated_node(&pod.uid), now);
        self.due.push_back(Action::ReportUnschedulable { pod, message, preemption: None, no_longer_nominated: Vec::new() });
    }

    /// A group that was scheduled once stays so, even if a later pod does not fit.
    fn report_group(&mut self, key: &ObjectKey, is_scheduled: bool, why_not: &str) {
        let Some(group) = self.groups.0.get_mut(key).filter(|group| group.reported < Some(is_scheduled)) else { return };
        group.reported = Some(is_scheduled);
        let result = if is_scheduled { Ok(()) } else { Err(why_not.to_owned()) };
        self.due.push_back(Action::ReportGroup { group: key.clone(), result });
    }
}
