//! The core's part in dynamic resource allocation: the updates of its kinds, and the steps of `claimed_pods`.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::resource::{
    v1::{DeviceClass, ResourceClaim, ResourceSlice},
    v1beta2::DeviceTaintRule,
};
use kube::Resource;
use trireme_controlloop::{
    ObjectKey, Update,
    meta::{controller_of, is_deleting},
};
use trireme_placement::resource_claims::consumers;

use super::{
    SchedulerCore,
    claimed_pods::{ClaimedPod, Stage},
};
use crate::{
    action::{Action, split_update},
    devices::{
        claims::{allocation, extended_owner},
        writes::{ClaimRelease, Outcome, ReleaseCause},
    },
    pod::PodInfo,
    queueing_hints::ClusterEvent,
    reservation::Reservation,
};

/// Whether a pod that the old state of its claim has held up may fit now. A new consumer alone changes nothing for the others.
fn may_help_users(old: &ResourceClaim, new: &ResourceClaim) -> bool {
    allocation(old) != allocation(new)
        || consumers(new).len() < consumers(old).len()
        || controller_of(&old.metadata) != controller_of(&new.metadata)
        || is_deleting(&old.metadata) != is_deleting(&new.metadata)
}

impl SchedulerCore {
    pub(super) fn apply_slice(&mut self, update: Update<ResourceSlice>, now: Duration) {
        let Some((key, slice)) = split_update(update) else { return self.on_devices_listed::<ResourceSlice>(now) };
        self.cluster.change_devices(|view| match &slice {
            Some(slice) => view.inventory.set_slice(&key.name, &slice.spec),
            None => view.inventory.remove_slice(&key.name),
        });
        self.requeue_pods(ClusterEvent::DevicesChanged, now);
    }

    pub(super) fn apply_taint_rule(&mut self, update: Update<DeviceTaintRule>, now: Duration) {
        let Some((key, rule)) = split_update(update) else { return self.on_devices_listed::<DeviceTaintRule>(now) };
        self.cluster.change_devices(|view| view.inventory.set_taint_rule(&key.name, rule.map(|rule| rule.spec)));
        self.requeue_pods(ClusterEvent::DevicesChanged, now);
    }

    pub(super) fn apply_device_class(&mut self, update: Update<DeviceClass>, now: Duration) {
        let Some((key, class)) = split_update(update) else { return self.on_devices_listed::<DeviceClass>(now) };
        if self.cluster.set_device_class(&key.name, class) {
            self.requeue_pods(ClusterEvent::DeviceClassChanged, now);
        }
    }

    pub(super) fn apply_resource_claim(&mut self, update: Update<ResourceClaim>, now: Duration) {
        let Some((key, claim)) = split_update(update) else {
            if self.cluster.change_devices(|view| view.drop_missed_claims()) {
                self.requeue_pods(ClusterEvent::DevicesChanged, now);
            }
            return self.on_devices_listed::<ResourceClaim>(now);
        };
        let new = claim.map(Arc::new);
        let old = self.cluster.devices().claim(&key).map(|entry| Arc::clone(&entry.claim));
        let has_freed = self.cluster.change_devices(|view| match &new {
            Some(claim) => view.observe_claim(Arc::clone(claim)),
            None => view.remove_claim(&key),
        });
        if has_freed {
            self.requeue_pods(ClusterEvent::DevicesChanged, now);
        }
        let owner = new.iter().chain(&old).find_map(|claim| extended_owner(claim)).map(Arc::from);
        let users: Vec<Arc<str>> = self.queue.users_of(&key).chain(owner).collect();
        let may_help = old.as_ref().zip(new.as_ref()).is_none_or(|(old, new)| may_help_users(old, new));
        for uid in users {
            if old.is_none() {
                self.queue.hurry(&uid);
            } else if may_help {
                self.queue.wake(&uid, now);
            }
            self.check_binding_conditions(&uid, now);
        }
    }

    fn on_devices_listed<K: Resource<DynamicType = ()>>(&mut self, now: Duration) {
        if self.cluster.change_devices(|view| view.unlisted.remove(&*K::kind(&()))) {
            self.requeue_pods(ClusterEvent::DeviceClassChanged, now);
        }
    }

    pub(super) fn reserve_claims(&mut self, reservation: Reservation) {
        let Reservation { pod, node, claim_writes, .. } = &reservation;
        self.due.push_back(Action::ReserveClaims { pod: Arc::clone(pod), node: Arc::clone(node), writes: claim_writes.clone() });
        self.claimed.put(ClaimedPod { reservation, stage: Stage::Writing });
    }

    /// Takes the result of [`Action::ReserveClaims`], with one outcome for each write.
    pub fn on_claims_written(&mut self, uid: &str, outcomes: &[Outcome], result: Result<(), String>, now: Duration) {
        let Some(mut claimed) = self.claimed.take(uid) else { return };
        let writes = &claimed.reservation.claim_writes;
        assert_eq!(writes.len(), outcomes.len(), "each write has an outcome");
        for (write, outcome) in writes.iter().zip(outcomes) {
            if self.cluster.change_devices(|view| view.finish(uid, write, outcome)) {
                self.requeue_pods(ClusterEvent::DevicesChanged, now);
            }
            if result.is_err() {
                let users: Vec<Arc<str>> = self.queue.users_of(&write.key()).collect();
                users.iter().for_each(|user| self.queue.wake(user, now));
            }
        }
        if !self.assumed.contains(uid) {
            return self.give_up(claimed, now);
        }
        claimed.stage = Stage::Waiting { until: now + claimed.reservation.pod.profile.device_binding_timeout };
        match result {
            Ok(()) => self.advance_claimed(claimed, now),
            Err(why) => self.fail_claimed(claimed, &why, now),
        }
    }

    pub(super) fn check_binding_conditions(&mut self, uid: &str, now: Duration) {
        if matches!(self.claimed.stage(uid), Some(Stage::Waiting { .. }))
            && let Some(claimed) = self.claimed.take(uid)
        {
            self.advance_claimed(claimed, now);
        }
    }

    fn advance_claimed(&mut self, mut claimed: ClaimedPod, now: Duration) {
        match claimed.unready_claim(self.cluster.devices()) {
            Ok(Some(key)) if matches!(claimed.stage, Stage::Waiting { until } if until <= now) => {
                self.fail_claimed(claimed, &format!("device binding timeout: claim={}", key.name), now);
            }
            Ok(Some(_)) => self.claimed.put(claimed),
            Ok(None) => {
                let Reservation { pod, node, volume_writes, .. } = &mut claimed.reservation;
                self.bind_volumes(Arc::clone(pod), Arc::clone(node), volume_writes.take(), now);
                self.claimed.put(ClaimedPod { stage: Stage::Binding, ..claimed });
            }
            Err(why) => self.fail_claimed(claimed, &why, now),
        }
    }

    fn fail_claimed(&mut self, claimed: ClaimedPod, why: &str, now: Duration) {
        let pod = Arc::clone(&claimed.reservation.pod);
        let message = format!("running PreBind plugin \"DynamicResources\": {why}");
        self.due.push_back(Action::ReportBinding { pod: Arc::clone(&pod), message });
        self.give_up(claimed, now);
        self.on_binding_failed(&pod.uid, now);
    }

    /// Undoes what is written to the claims, and the assumption of the volume writes that were not sent.
    pub(super) fn give_up(&mut self, claimed: ClaimedPod, now: Duration) {
        self.release_claims(&claimed.reservation.pod, claimed.releases());
        if let Some(writes) = &claimed.reservation.volume_writes {
            self.forget_volume_writes(writes, now);
        }
    }

    /// For a pod that is bound or gone. Once it is gone, the claims' controller removes its reservations.
    pub(super) fn forget_claimed(&mut self, uid: &str, now: Duration) {
        if self.claimed.stage(uid).is_some_and(|stage| stage != Stage::Writing)
            && let Some(writes) = self.claimed.take(uid).and_then(|claimed| claimed.reservation.volume_writes)
        {
            self.forget_volume_writes(&writes, now);
        }
    }

    /// The pod gets no node until the release has ended. Otherwise a slow release could take away what the next attempt reserves.
    pub(super) fn release_claims(&mut self, pod: &Arc<PodInfo>, claims: Vec<ClaimRelease>) {
        if !claims.is_empty() && self.cluster.change_devices(|view| view.releasing.insert(Arc::clone(&pod.uid))) {
            self.due.push_back(Action::ReleaseClaims { pod: Arc::clone(pod), claims });
        }
    }

    /// Deletes the claims for extended resources that an earlier attempt or an earlier leader has left.
    pub(super) fn release_leftovers(&mut self, pod: &Arc<PodInfo>) {
        let release = |key: &ObjectKey| ClaimRelease { key: key.clone(), cause: ReleaseCause::Extended };
        let leftovers = self.cluster.devices().extended_claims(pod).map(release).collect();
        self.release_claims(pod, leftovers);
    }

    /// Takes the end of [`Action::ReleaseClaims`], successful or not.
    pub fn on_claims_released(&mut self, uid: &str, now: Duration) {
        self.cluster.change_devices(|view| view.releasing.remove(uid));
        self.queue.wake(uid, now);
    }
}
