//! Pods that are assumed on a node, and are bound to it once their PVCs are bound. They hold no task and no request
//! meanwhile, so a slow provisioner delays no other pod.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use trireme_controlloop::{
    ObjectKey,
    meta::{annotation, name},
};
use trireme_placement::volumes::{ClaimExt, SELECTED_NODE};

use crate::{
    cluster::Cluster,
    pod::PodInfo,
    volumes::{error::VolumeBindingError, topology::PlacedVolume},
};

/// After this time an event says what the pod waits for.
const NOTICE_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct PodAwaitingVolumes {
    pub pod: Arc<PodInfo>,
    pub node: Arc<str>,
    pub since: Duration,
}

impl PodAwaitingVolumes {
    /// The name of a PVC that the pod still waits for.
    ///
    /// # Errors
    /// Why the pod must be scheduled again.
    pub fn unbound_pvc<'a>(&self, cluster: &'a Cluster, now: Duration) -> Result<Option<&'a str>, VolumeBindingError> {
        let node = &*self.node;
        let storage = &cluster.storage;
        let found = cluster.node_named(node).and_then(|index| cluster.node(index));
        let (_, spec) = found.ok_or_else(|| VolumeBindingError::NodeNotFound(node.to_owned()))?;
        let mut unbound = None;
        for used in &self.pod.pvcs.0 {
            let claim = storage.usable_pvc(&self.pod, used)?;
            let is_selected = annotation(&claim.metadata, SELECTED_NODE) == Some(node);
            match claim.volume_name().map(|volume| storage.volumes.get(volume)) {
                Some(Some(volume)) if !PlacedVolume::new(volume).has_affinity_to(node, &spec.labels) => {
                    return Err(VolumeBindingError::NodeAffinityMismatch {
                        volume: name(&volume.metadata).to_owned(),
                        node: node.to_owned(),
                    });
                }
                Some(Some(_)) if claim.phase() == "Bound" => {}
                None if !is_selected && storage.volumes.reserved_for(claim).is_none() => {
                    return Err(VolumeBindingError::ProvisioningFailed(name(&claim.metadata).to_owned()));
                }
                _ => unbound = Some(name(&claim.metadata)),
            }
        }
        if unbound.is_some() && now >= self.since + self.pod.profile.bind_timeout {
            Err(VolumeBindingError::Timeout)
        } else {
            Ok(unbound)
        }
    }

    fn alarms(&self) -> [(Duration, Arc<str>); 2] {
        [NOTICE_AFTER, self.pod.profile.bind_timeout].map(|delay| (self.since + delay, Arc::clone(&self.pod.uid)))
    }
}

#[derive(Debug, Default)]
pub struct PodsAwaitingVolumes {
    by_uid: HashMap<Arc<str>, PodAwaitingVolumes>,
    by_claim: BTreeSet<(ObjectKey, Arc<str>)>,
    alarms: BTreeSet<(Duration, Arc<str>)>,
}

impl PodsAwaitingVolumes {
    pub fn add(&mut self, waiting: PodAwaitingVolumes) {
        self.by_claim.extend(waiting.pod.pvc_keys().map(|claim| (claim, Arc::clone(&waiting.pod.uid))));
        self.alarms.extend(waiting.alarms());
        self.by_uid.insert(Arc::clone(&waiting.pod.uid), waiting);
    }

    pub fn remove(&mut self, uid: &str) -> Option<PodAwaitingVolumes> {
        let (uid, waiting) = self.by_uid.remove_entry(uid)?;
        for claim in waiting.pod.pvc_keys() {
            self.by_claim.remove(&(claim, Arc::clone(&uid)));
        }
        for alarm in waiting.alarms().iter() {
            self.alarms.remove(alarm);
        }
        Some(waiting)
    }

    pub fn using(&self, claim: &ObjectKey) -> Vec<PodAwaitingVolumes> {
        let entries = self.by_claim.range((claim.clone(), Arc::from(""))..).take_while(|(key, _)| key == claim);
        entries.filter_map(|(_, uid)| self.by_uid.get(uid).cloned()).collect()
    }

    pub fn next_alarm(&self) -> Option<Duration> {
        self.alarms.first().map(|(at, _)| *at)
    }

    /// A pod that is due for its notice or its timeout.
    pub fn pop_alarm(&mut self, now: Duration) -> Option<PodAwaitingVolumes> {
        self.next_alarm().filter(|at| *at <= now)?;
        self.by_uid.get(&self.alarms.pop_first()?.1).cloned()
    }
}
