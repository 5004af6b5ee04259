//! The core's part in dynamic resource allocation: the updates of its kinds, and the steps of `device_pods`.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::resource::{
    v1::{DeviceClass, ResourceClaim, ResourceSlice},
    v1beta2::DeviceTaintRule,
};
use kube::Resource;
use trireme_controlloop::{
    Update,
    meta::{controller_of, is_deleting},
};
use trireme_placement::resource_claims::consumers;

use super::{
    SchedulerCore,
    device_pods::{DevicePod, Stage},
};
use crate::{
    action::{Action, split_update},
    devices::{
        claims::{allocation, extended_owner},
        error::ResourceClaimError,
        writes::{ClaimOutcome, ClaimRelease, ReleaseCause},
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
        let may_help = match (&old, &new) {
            (Some(old), Some(new)) => may_help_users(old, new),
            _ => true,
        };
        for uid in users {
            if old.is_none() {
                self.queue.activate_now_if_waiting(&uid);
            } else if may_help {
                self.queue.activate_after_backoff(&uid, now);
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
        let Reservation { pod, node, resource_claim_writes, .. } = &reservation;
        self.pending_actions.push_back(Action::ReserveResourceClaims {
            pod: Arc::clone(pod),
            node: Arc::clone(node),
            writes: resource_claim_writes.clone(),
        });
        self.device_pods.put(DevicePod { reservation, stage: Stage::Writing });
    }

    /// Takes the result of [`Action::ReserveResourceClaims`], with one outcome for each write.
    pub fn on_claims_written(
        &mut self,
        uid: &str,
        outcomes: &[ClaimOutcome],
        result: Result<(), ResourceClaimError>,
        now: Duration,
    ) {
        let Some(mut device_pod) = self.device_pods.take(uid) else { return };
        let writes = &device_pod.reservation.resource_claim_writes;
        assert_eq!(writes.len(), outcomes.len(), "each write has an outcome");
        for (write, outcome) in writes.iter().zip(outcomes) {
            if self.cluster.change_devices(|view| view.finish(uid, write, outcome)) {
                self.requeue_pods(ClusterEvent::DevicesChanged, now);
            }
            if result.is_err() {
                let users: Vec<Arc<str>> = self.queue.users_of(&write.key()).collect();
                for user in &users {
                    self.queue.activate_after_backoff(user, now);
                }
            }
        }
        if !self.assumed.contains(uid) {
            return self.release_devices(device_pod, now);
        }
        device_pod.stage = Stage::Waiting { until: now + device_pod.reservation.pod.profile.device_binding_timeout };
        match result {
            Ok(()) => self.advance_device_pod(device_pod, now),
            Err(error) => self.fail_device_pod(device_pod, &error, now),
        }
    }

    pub(super) fn check_binding_conditions(&mut self, uid: &str, now: Duration) {
        if matches!(self.device_pods.stage(uid), Some(Stage::Waiting { .. }))
            && let Some(device_pod) = self.device_pods.take(uid)
        {
            self.advance_device_pod(device_pod, now);
        }
    }

    fn advance_device_pod(&mut self, mut device_pod: DevicePod, now: Duration) {
        match device_pod.unready_claim(self.cluster.devices()) {
            Ok(Some(key)) if matches!(device_pod.stage, Stage::Waiting { until } if until <= now) => {
                self.fail_device_pod(device_pod, &ResourceClaimError::BindingTimeout { claim: key.name }, now);
            }
            Ok(Some(_)) => self.device_pods.put(device_pod),
            Ok(None) => {
                let Reservation { pod, node, volume_writes, .. } = &mut device_pod.reservation;
                self.bind_volumes_then_pod(Arc::clone(pod), Arc::clone(node), volume_writes.take(), now);
                self.device_pods.put(DevicePod { stage: Stage::Binding, ..device_pod });
            }
            Err(error) => self.fail_device_pod(device_pod, &error, now),
        }
    }

    fn fail_device_pod(&mut self, device_pod: DevicePod, error: &ResourceClaimError, now: Duration) {
        let pod = Arc::clone(&device_pod.reservation.pod);
        let message = format!("running PreBind plugin \"DynamicResources\": {error}");
        self.pending_actions.push_back(Action::WarnBindingProblem { pod: Arc::clone(&pod), message });
        self.release_devices(device_pod, now);
        self.on_binding_failed(&pod.uid, now);
    }

    /// Undoes what is written to the claims, and the assumption of the volume writes that were not sent.
    pub(super) fn release_devices(&mut self, device_pod: DevicePod, now: Duration) {
        self.release_claims(&device_pod.reservation.pod, device_pod.releases());
        if let Some(writes) = &device_pod.reservation.volume_writes {
            self.forget_volume_writes(writes, now);
        }
    }

    /// For a pod that is bound or gone. Once it is gone, the claims' controller removes its reservations.
    pub(super) fn forget_device_pod(&mut self, uid: &str, now: Duration) {
        if self.device_pods.stage(uid).is_some_and(|stage| stage != Stage::Writing)
            && let Some(writes) = self.device_pods.take(uid).and_then(|device_pod| device_pod.reservation.volume_writes)
        {
            self.forget_volume_writes(&writes, now);
        }
    }

    /// The pod gets no node until the release has ended. Otherwise a slow release could take away what the next attempt reserves.
    pub(super) fn release_claims(&mut self, pod: &Arc<PodInfo>, claims: Vec<ClaimRelease>) {
        if !claims.is_empty() && self.cluster.change_devices(|view| view.releasing.insert(Arc::clone(&pod.uid))) {
            self.pending_actions.push_back(Action::ReleaseResourceClaims { pod: Arc::clone(pod), claims });
        }
    }

    /// Deletes the claims for extended resources that an earlier attempt or an earlier leader has left.
    pub(super) fn release_stale_resource_claims(&mut self, pod: &Arc<PodInfo>) {
        let keys = self.cluster.devices().extended_claims(pod);
        let leftovers = keys.map(|key| ClaimRelease { key: key.clone(), cause: ReleaseCause::Extended }).collect();
        self.release_claims(pod, leftovers);
    }

    /// Takes the end of [`Action::ReleaseResourceClaims`], successful or not.
    pub fn on_claims_released(&mut self, uid: &str, now: Duration) {
        self.cluster.change_devices(|view| view.releasing.remove(uid));
        self.queue.activate_after_backoff(uid, now);
    }
}
