//! Applies the updates from the watches, and retries the pods that they may help.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::{core::v1 as core, scheduling::v1alpha2::PodGroup, storage::v1::StorageClass};
use kube::Resource;
use trireme_controlloop::{ObjectKey, Update};
use trireme_placement::volumes::{Claim, Volume, VolumeExt};

use super::{SchedulerCore, device_pods::Stage};
use crate::{
    action::{ObjectUpdate, split_update},
    node::NodeSpec,
    pod::{PodInfo, has_ended},
    profile::DEFAULT_SCHEDULER_NAME,
    queueing_hints::ClusterEvent,
    volumes::csi::CsiView,
};

impl SchedulerCore {
    pub fn apply(&mut self, update: ObjectUpdate, now: Duration) {
        match update {
            ObjectUpdate::Node(update) => self.apply_node(update, now),
            ObjectUpdate::Pod(update) => self.apply_pod(update, now),
            ObjectUpdate::Pvc(update) => self.apply_pvc(update, now),
            ObjectUpdate::Volume(update) => self.apply_volume(update, now),
            ObjectUpdate::StorageClass(update) => self.apply_class(update, now),
            ObjectUpdate::Budget(Update::Present(budget)) => self.cluster.budgets.set(&budget),
            ObjectUpdate::Budget(Update::Gone { key, .. }) => self.cluster.budgets.remove(&key),
            // Scheduling does not wait for this list, because `--runtime-config` can switch budgets off.
            ObjectUpdate::Budget(Update::Listed) => {}
            ObjectUpdate::Namespace(update) => self.apply_namespace(update, now),
            ObjectUpdate::Service(update) => self.apply_service(update),
            ObjectUpdate::Group(update) => self.apply_group(update, now),
            ObjectUpdate::CsiDriver(update) => {
                self.apply_csi(update, |csi, key, driver| csi.set_driver(&key.name, driver), now);
                self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
                self.requeue_pods(ClusterEvent::VolumeLimitsChanged, now);
            }
            ObjectUpdate::CsiNode(update) => {
                self.apply_csi(update, |csi, key, node| csi.set_node(&key.name, node), now);
                self.requeue_pods(ClusterEvent::VolumeLimitsChanged, now);
            }
            ObjectUpdate::StorageCapacity(update) => {
                self.apply_csi(update, CsiView::set_capacity, now);
                self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
            }
            ObjectUpdate::Attachment(update) => {
                let is_detached = matches!(update, Update::Gone { .. });
                self.apply_csi(update, |csi, key, attachment| csi.set_attachment(&key.name, attachment), now);
                if is_detached {
                    self.requeue_pods(ClusterEvent::VolumeLimitsChanged, now);
                }
            }
            ObjectUpdate::DeviceClass(update) => self.apply_device_class(update, now),
            ObjectUpdate::Slice(update) => self.apply_slice(update, now),
            ObjectUpdate::ResourceClaim(update) => self.apply_resource_claim(update, now),
            ObjectUpdate::TaintRule(update) => self.apply_taint_rule(update, now),
        }
    }

    fn apply_csi<K: Resource<DynamicType = ()>>(
        &mut self,
        update: Update<K>,
        set: fn(&mut CsiView, &ObjectKey, Option<&K>),
        now: Duration,
    ) {
        let csi = &mut self.cluster.storage.csi;
        if let Some((key, object)) = split_update(update) {
            set(csi, &key, object.as_ref());
        } else if csi.unlisted.remove(&*K::kind(&())) {
            self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
        }
    }

    fn apply_node(&mut self, update: Update<core::Node>, now: Duration) {
        match update {
            Update::Present(node) => self.set_node(&node, now),
            Update::Gone { key, .. } => {
                self.cluster.remove_node(&key.name);
                self.requeue_pods(ClusterEvent::NodeDeleted, now);
            }
            Update::Listed => self.listed.nodes = true,
        }
    }

    fn set_node(&mut self, node: &core::Node, now: Duration) {
        let Some(name) = node.metadata.name.as_deref() else { return };
        let spec = Arc::new(NodeSpec::new(node));
        let old = self.cluster.set_node(name, Arc::clone(&spec));
        if old.as_ref() != Some(&spec) {
            self.requeue_pods(ClusterEvent::NodeChanged { name, old: old.as_deref(), new: &spec }, now);
        }
    }

    fn apply_pod(&mut self, update: Update<core::Pod>, now: Duration) {
        match update {
            Update::Present(pod) => self.set_pod(&pod, now),
            Update::Gone { uid, .. } => self.remove_pod(&uid, now),
            Update::Listed => self.listed.pods = true,
        }
    }

    fn set_pod(&mut self, object: &core::Pod, now: Duration) {
        let name = object.spec.as_ref().and_then(|spec| spec.scheduler_name.as_deref()).unwrap_or(DEFAULT_SCHEDULER_NAME);
        let profile = self.profiles.iter().find(|profile| profile.name == name);
        let is_ours = profile.is_some();
        let Some(mut pod) = profile.or(self.profiles.first()).and_then(|profile| PodInfo::new(object, profile)) else { return };
        self.cluster.classes.share(&mut pod.class);
        let pod = Arc::new(pod);
        if has_ended(object) {
            return self.remove_pod(&pod.uid, now);
        }
        if let Some(node) = &pod.node_name {
            return self.set_assigned_pod(&pod, node, now);
        }
        // An assumed pod that is deleted before its `Bind` was issued gives up its node.
        let mut gives_up_node = false;
        if pod.terminating {
            let awaited_volumes = self.awaiting_volumes.remove(&pod.uid).is_some();
            let awaits_devices = self.device_pods.stage(&pod.uid).is_some_and(|stage| stage != Stage::Binding);
            gives_up_node = awaited_volumes || awaits_devices;
        }
        if self.assumed.contains(&pod.uid) && !gives_up_node {
            // This update is older than the binding.
            return;
        }
        if !is_ours || pod.terminating {
            return self.remove_pod(&pod.uid, now);
        }
        let nominated = object.status.as_ref().and_then(|status| status.nominated_node_name.as_deref());
        if let Some(node) = nominated.filter(|name| !name.is_empty() && self.cluster.nominated_node(&pod.uid).is_none()) {
            self.cluster.nominate(&pod, Some(node));
        }
        if self.queue.get(&pod.uid) != Some(&pod) {
            self.queue.add_or_update(pod);
        }
    }

    fn set_assigned_pod(&mut self, pod: &Arc<PodInfo>, node: &str, now: Duration) {
        self.queue.remove(&pod.uid, now);
        self.awaiting_volumes.remove(&pod.uid);
        self.forget_device_pod(&pod.uid, now);
        let was_assumed = self.assumed.remove(&pod.uid);
        let old = self.cluster.assigned_pod(&pod.uid).cloned();
        if old.as_ref() == Some(pod) {
            return;
        }
        self.cluster.assign(pod, node);
        match old {
            Some(old) if !was_assumed => self.requeue_pods(ClusterEvent::AssignedPodUpdated { old: &old, new: pod }, now),
            _ => self.requeue_pods(ClusterEvent::AssignedPodAdded(pod), now),
        }
    }

    fn remove_pod(&mut self, uid: &str, now: Duration) {
        self.queue.remove(uid, now);
        self.awaiting_volumes.remove(uid);
        self.forget_device_pod(uid, now);
        self.assumed.remove(uid);
        if let Some(pod) = self.cluster.remove_nomination(uid) {
            self.requeue_pods(ClusterEvent::AssignedPodDeleted(&pod), now);
        }
        if let Some((pod, _)) = self.cluster.remove_pod(uid) {
            self.requeue_pods(ClusterEvent::AssignedPodDeleted(&pod), now);
        }
    }

    fn apply_pvc(&mut self, update: Update<Claim>, now: Duration) {
        match update {
            Update::Present(claim) => {
                let key = ObjectKey::of(&claim);
                self.cluster.storage.observe_claim(claim);
                self.on_pvc_changed(&key, now);
            }
            Update::Gone { key, .. } => {
                self.cluster.storage.remove_claim(&key);
                self.on_pvc_changed(&key, now);
            }
            Update::Listed => self.listed.pvcs = true,
        }
    }

    fn apply_volume(&mut self, update: Update<Volume>, now: Duration) {
        let volumes = &mut self.cluster.storage.volumes;
        let (old_claim, new_claim) = match update {
            Update::Present(volume) => {
                let old_claim = volumes.get(&ObjectKey::of(&volume).name).and_then(VolumeExt::claim_key);
                let new_claim = volume.claim_key();
                volumes.observe(Arc::new(volume));
                if new_claim.is_none() {
                    self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
                }
                (old_claim, new_claim)
            }
            Update::Gone { key, .. } => (volumes.remove(&key.name).and_then(|volume| volume.get().claim_key()), None),
            Update::Listed => {
                self.listed.volumes = true;
                return;
            }
        };
        if old_claim != new_claim
            && let Some(claim) = &old_claim
        {
            self.on_pvc_changed(claim, now);
        }
        if let Some(claim) = &new_claim {
            self.on_pvc_changed(claim, now);
        }
    }

    fn apply_class(&mut self, update: Update<StorageClass>, now: Duration) {
        match update {
            Update::Present(class) => {
                self.cluster.storage.classes.insert(ObjectKey::of(&class).name, class);
                self.requeue_pods(ClusterEvent::StorageOfferChanged, now);
            }
            Update::Gone { key, .. } => drop(self.cluster.storage.classes.remove(&key.name)),
            // `--runtime-config` can switch classes off, so only pods that need one wait for it.
            Update::Listed => {}
        }
    }

    fn apply_namespace(&mut self, update: Update<core::Namespace>, now: Duration) {
        match update {
            Update::Present(namespace) => {
                let name = namespace.metadata.name.unwrap_or_default();
                self.cluster.set_namespace(&name, namespace.metadata.labels.unwrap_or_default());
                self.requeue_pods(ClusterEvent::NamespaceLabelsChanged, now);
            }
            Update::Gone { key, .. } => self.cluster.remove_namespace(&key.name),
            Update::Listed => self.listed.namespaces = true,
        }
    }

    fn apply_service(&mut self, update: Update<core::Service>) {
        match update {
            Update::Present(service) => {
                let key = ObjectKey::of(&service);
                let selector = service.spec.and_then(|spec| spec.selector).unwrap_or_default();
                self.cluster.set_service(&key.namespace, &key.name, &selector);
            }
            Update::Gone { key, .. } => self.cluster.remove_service(&key.namespace, &key.name),
            Update::Listed => self.listed.services = true,
        }
    }

    fn apply_group(&mut self, update: Update<PodGroup>, now: Duration) {
        match update {
            Update::Present(group) if self.groups.set(&group) => {
                self.requeue_pods(ClusterEvent::GroupAdded(&ObjectKey::of(&group)), now);
            }
            Update::Gone { key, .. } => drop(self.groups.0.remove(&key)),
            // Only the pods of a group wait for it.
            Update::Present(_) | Update::Listed => {}
        }
    }
}
