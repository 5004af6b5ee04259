//! The scheduler's view of claims, volumes and classes. It includes the scheduler's own writes before the watches deliver them,
//! so that two pods never get the same volume, and pods with a common claim get the same node.

use std::{collections::HashMap, sync::Arc};

use k8s_openapi::api::storage::v1::StorageClass;
use trireme_controlloop::{ObjectKey, meta::is_deleting};
use trireme_placement::{
    pod_claims::PodClaim,
    volumes::{Assumable, Claim, ClaimExt, VolumeExt, VolumeIndex, VolumeWrite, check_ephemeral_owner},
};

use super::{csi::CsiView, error::PvcError};
use crate::pod::PodInfo;

#[derive(Clone, Debug, Default)]
pub struct StorageView {
    claims: HashMap<ObjectKey, Assumable<Claim>>,
    pub volumes: VolumeIndex,
    pub classes: HashMap<String, StorageClass>,
    pub csi: CsiView,
    /// For each claim, how often the pods of each node use it.
    users: HashMap<ObjectKey, HashMap<Arc<str>, usize>>,
}

impl StorageView {
    pub fn observe_claim(&mut self, claim: Claim) {
        let claim = Arc::new(claim);
        self.claims.entry(ObjectKey::of(&*claim)).or_insert_with(|| Assumable::new(Arc::clone(&claim))).observe(claim);
    }

    pub fn claim(&self, key: &ObjectKey) -> Option<&Claim> {
        self.claims.get(key).map(|claim| &**claim.get())
    }

    pub fn remove_claim(&mut self, key: &ObjectKey) {
        self.claims.remove(key);
    }

    pub fn assume(&mut self, write: &VolumeWrite) {
        if let VolumeWrite::Volume(volume) = write {
            self.volumes.assume(volume);
        } else if let VolumeWrite::Claim(claim) = write
            && let Some(entry) = self.claims.get_mut(&ObjectKey::of(&**claim))
        {
            entry.assume((**claim).clone());
        }
    }

    /// Undoes [`Self::assume`]. Returns the claim that the write was for.
    pub fn forget(&mut self, write: &VolumeWrite) -> Option<ObjectKey> {
        if let VolumeWrite::Volume(volume) = write {
            self.volumes.forget(volume);
            return volume.claim_key();
        }
        let VolumeWrite::Claim(claim) = write else { return None };
        let key = ObjectKey::of(&**claim);
        self.claims.get_mut(&key)?.forget(claim);
        Some(key)
    }

    /// One of a pod's PVCs, unless the pod cannot use it on any node.
    pub fn usable_pvc(&self, pod: &PodInfo, used: &PodClaim) -> Result<&Claim, PvcError> {
        let key = used.key(pod.namespace(), &pod.name);
        let is_ephemeral = matches!(used, PodClaim::Ephemeral(_));
        let Some(claim) = self.claim(&key) else {
            return Err(if is_ephemeral { PvcError::EphemeralNotCreated(key.name) } else { PvcError::NotFound(key.name) });
        };
        if claim.phase() == "Lost" {
            return Err(PvcError::Lost { pvc: key.name, volume: claim.volume_name().unwrap_or_default().to_owned() });
        }
        if is_deleting(&claim.metadata) {
            return Err(PvcError::BeingDeleted(key.name));
        }
        if is_ephemeral {
            check_ephemeral_owner(claim, &pod.name, &pod.uid).map_err(PvcError::EphemeralNotOwned)?;
        }
        Ok(claim)
    }

    /// The nodes with pods that use the claim, if there are any.
    pub fn users(&self, claim: &Claim) -> Option<&HashMap<Arc<str>, usize>> {
        self.users.get(&ObjectKey::of(claim))
    }

    pub fn add_user(&mut self, pod: &PodInfo, node: &Arc<str>) {
        for claim in pod.pvc_keys() {
            *self.users.entry(claim).or_default().entry(Arc::clone(node)).or_default() += 1;
        }
    }

    pub fn remove_user(&mut self, pod: &PodInfo, node: &str) {
        for claim in pod.pvc_keys() {
            let Some(nodes) = self.users.get_mut(&claim) else { continue };
            match nodes.get_mut(node) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(nodes.remove(node)),
            }
            if nodes.is_empty() {
                self.users.remove(&claim);
            }
        }
    }
}
