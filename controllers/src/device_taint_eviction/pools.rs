//! The evicting taints that drivers publish, and the claims that have devices of each pool.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use k8s_openapi::api::resource::v1::{DeviceRequestAllocationResult, DeviceTaint, ResourceClaim, ResourceSlice};
use trireme_controlloop::{ObjectKey, meta::name};

use super::deadline::{NO_EXECUTE, devices_of};

/// The names of the driver and of the pool.
type PoolId = (String, String);

#[derive(Default)]
pub struct Pools {
    pools: HashMap<PoolId, Pool>,
    claims: BTreeSet<(PoolId, ObjectKey)>,
    /// What was inserted. The last state of a deleted object can be newer.
    known_slices: HashMap<String, Arc<ResourceSlice>>,
    known_claims: HashMap<ObjectKey, Arc<ResourceClaim>>,
}

#[derive(Default)]
struct Pool {
    /// Generation and name. Only the slices of the highest generation count.
    slices: BTreeSet<(i64, String)>,
    /// By device, generation and slice. Most pools have none.
    taints: BTreeMap<(String, i64, String), Vec<DeviceTaint>>,
}

fn pool_of(slice: &ResourceSlice) -> PoolId {
    (slice.spec.driver.clone(), slice.spec.pool.name.clone())
}

fn pool_of_device(device: &DeviceRequestAllocationResult) -> PoolId {
    (device.driver.clone(), device.pool.clone())
}

impl Pools {
    pub fn insert_slice(&mut self, slice: &Arc<ResourceSlice>) {
        self.known_slices.insert(name(&slice.metadata).to_owned(), slice.clone());
        let generation = slice.spec.pool.generation;
        let pool = self.pools.entry(pool_of(slice)).or_default();
        pool.slices.insert((generation, name(&slice.metadata).to_owned()));
        for device in slice.spec.devices.iter().flatten() {
            let taints: Vec<_> = device.taints.iter().flatten().filter(|taint| taint.effect == NO_EXECUTE).cloned().collect();
            if !taints.is_empty() {
                pool.taints.insert((device.name.clone(), generation, name(&slice.metadata).to_owned()), taints);
            }
        }
    }

    pub fn remove_slice(&mut self, name: &str) {
        let Some(slice) = self.known_slices.remove(name) else { return };
        let generation = slice.spec.pool.generation;
        let id = pool_of(&slice);
        let Some(pool) = self.pools.get_mut(&id) else { return };
        pool.slices.remove(&(generation, name.to_owned()));
        for device in slice.spec.devices.iter().flatten() {
            pool.taints.remove(&(device.name.clone(), generation, name.to_owned()));
        }
        if pool.slices.is_empty() {
            self.pools.remove(&id);
        }
    }

    pub fn insert_claim(&mut self, claim: &Arc<ResourceClaim>) {
        let key = ObjectKey::of(&**claim);
        self.claims.extend(devices_of(claim).iter().map(|device| (pool_of_device(device), key.clone())));
        self.known_claims.insert(key, claim.clone());
    }

    pub fn remove_claim(&mut self, key: &ObjectKey) {
        let Some(claim) = self.known_claims.remove(key) else { return };
        for device in devices_of(&claim) {
            self.claims.remove(&(pool_of_device(device), key.clone()));
        }
    }

    pub fn slices(&self) -> impl Iterator<Item = &Arc<ResourceSlice>> {
        self.known_slices.values()
    }

    /// The claims with devices of the slice's pool, if that has any taints.
    pub fn claims_at_risk(&self, slice: &ResourceSlice) -> Vec<ObjectKey> {
        let id = pool_of(slice);
        if self.pools.get(&id).is_none_or(|pool| pool.taints.is_empty()) {
            return Vec::new();
        }
        let claims = self.claims.range((id.clone(), ObjectKey::new("", ""))..).take_while(|(pool, _)| *pool == id);
        claims.map(|(_, claim)| claim.clone()).collect()
    }

    pub fn taints_of(&self, device: &DeviceRequestAllocationResult) -> &[DeviceTaint] {
        let Some(pool) = self.pools.get(&pool_of_device(device)) else { return &[] };
        let Some((generation, _)) = pool.slices.last() else { return &[] };
        match pool.taints.range((device.device.clone(), *generation, String::new())..).next() {
            Some(((found, ..), taints)) if *found == device.device => taints,
            _ => &[],
        }
    }
}
