//! All pools, by the nodes that can use them.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use k8s_openapi::api::resource::{
    v1::{AllocationResult, DeviceTaint, ResourceSliceSpec},
    v1beta2::{DeviceTaintRuleSpec, DeviceTaintSelector},
};
use trireme_placement::nodes::LabelMap;

use super::{
    budget::{Abort, Budget},
    claims::results,
    device::{Device, Slice},
    pool::{Contents, Defect, Member, Pool, PoolId, Usage},
};

/// A device that a node can use.
#[derive(Clone, Copy)]
pub struct Offer<'a> {
    pub pool_id: &'a PoolId,
    pub pool: &'a Pool,
    pub contents: &'a Contents,
    pub member: &'a Member,
    pub usage: Option<&'a Usage>,
}

impl<'a> Offer<'a> {
    pub fn device(&self) -> &'a Device {
        &self.member.device
    }

    /// A field that the selector leaves out matches every device.
    fn is_selected_by(&self, selector: &DeviceTaintSelector) -> bool {
        selector.driver.as_deref().is_none_or(|driver| driver == &*self.pool_id.driver)
            && selector.pool.as_deref().is_none_or(|pool| pool == &*self.pool_id.name)
            && selector.device.as_deref().is_none_or(|device| device == self.device().name)
    }

    /// Whether other claims leave nothing of the device.
    pub fn is_taken(&self) -> bool {
        self.usage.is_some_and(|usage| usage.exclusive > 0 || !self.device().is_shareable)
    }
}

/// What one node can use.
#[derive(Default)]
pub struct Offers<'a> {
    /// In the order in which they are tried: by driver, pool and slice, and pools with binding conditions last.
    pub devices: Vec<Offer<'a>>,
    pub defects: Vec<Defect>,
}

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pools: HashMap<PoolId, Pool>,
    /// The pool and the generation of each slice, by its name.
    slices: HashMap<String, (PoolId, i64)>,
    /// The reverse of [`Pool::homes`].
    by_home: HashMap<Option<Arc<str>>, BTreeSet<PoolId>>,
    shared: BTreeSet<PoolId>,
    taint_rules: BTreeMap<String, (DeviceTaintSelector, DeviceTaint)>,
    /// Increases with each change of the slices of a shared pool, and of the rules for taints.
    pub shared_version: u64,
    /// The nodes whose own pools have changed. The owner takes them.
    pub changed_nodes: Vec<Arc<str>>,
}

impl Inventory {
    pub fn set_slice(&mut self, name: &str, spec: &ResourceSliceSpec) {
        self.remove_slice(name);
        let id = PoolId { driver: spec.driver.as_str().into(), name: spec.pool.name.as_str().into() };
        let slice = Slice::new(spec);
        for reach in &slice.reaches {
            self.by_home.entry(reach.node().cloned()).or_default().insert(id.clone());
        }
        self.slices.insert(name.to_owned(), (id.clone(), slice.generation));
        self.pools.entry(id.clone()).or_default().add_slice(name, slice);
        self.on_slices_changed(&id);
    }

    pub fn remove_slice(&mut self, name: &str) {
        let Some((id, generation)) = self.slices.remove(name) else { return };
        let Some(pool) = self.pools.get_mut(&id) else { return };
        self.changed_nodes.extend(pool.only_node().cloned());
        let Some(slice) = pool.remove_slice(name, generation) else { return };
        for home in slice.reaches.iter().map(|reach| reach.node().cloned()).filter(|home| !pool.homes.contains_key(home)) {
            let Some(pools) = self.by_home.get_mut(&home) else { continue };
            pools.remove(&id);
            if pools.is_empty() {
                self.by_home.remove(&home);
            }
        }
        self.on_slices_changed(&id);
    }

    fn on_slices_changed(&mut self, id: &PoolId) {
        let was_shared = self.shared.remove(id);
        let is_shared = self.pools.get(id).is_some_and(Pool::is_shared);
        if is_shared {
            self.shared.insert(id.clone());
        }
        self.shared_version += u64::from(was_shared || is_shared);
        self.on_pool_changed(id);
    }

    fn on_pool_changed(&mut self, id: &PoolId) {
        let Some(pool) = self.pools.get(id) else { return };
        self.changed_nodes.extend(pool.only_node().cloned());
        if pool.is_empty() {
            self.pools.remove(id);
        }
    }

    /// `None` removes the rule. A rule without a selector taints nothing.
    pub fn set_taint_rule(&mut self, name: &str, rule: Option<DeviceTaintRuleSpec>) {
        self.shared_version += 1;
        self.taint_rules.remove(name);
        if let Some(DeviceTaintRuleSpec { device_selector: Some(selector), taint }) = rule {
            let taint = DeviceTaint { effect: taint.effect, key: taint.key, value: taint.value, time_added: None };
            self.taint_rules.insert(name.to_owned(), (selector, taint));
        }
    }

    pub fn taint_rule_count(&self) -> usize {
        self.taint_rules.len()
    }

    /// The taints from the device's slice and from rules.
    pub fn taints<'a>(&'a self, offer: Offer<'a>) -> impl Iterator<Item = &'a DeviceTaint> {
        let from_rules =
            self.taint_rules.values().filter(move |(selector, _)| offer.is_selected_by(selector)).map(|(_, taint)| taint);
        offer.device().taints.iter().chain(from_rules)
    }

    /// `sign` is 1 to add the allocation, and -1 to remove it. Admin access uses nothing up.
    pub fn count(&mut self, allocation: &AllocationResult, sign: i64) {
        for result in results(allocation).iter().filter(|result| result.admin_access != Some(true)) {
            let id = PoolId { driver: result.driver.as_str().into(), name: result.pool.as_str().into() };
            self.pools.entry(id.clone()).or_default().count(result, sign);
            self.on_pool_changed(&id);
        }
    }

    /// The devices whose use can change the result for several nodes.
    pub fn shared_devices(&self) -> impl Iterator<Item = &Device> {
        let pools = self.shared.iter().filter_map(|id| self.pools.get(id)?.contents().ok());
        pools.flat_map(|contents| &contents.members).map(|member| &*member.device)
    }

    pub fn offers(&self, node: &Arc<str>, labels: &LabelMap, budget: &Budget) -> Result<Offers<'_>, Abort> {
        let homes = [Some(Arc::clone(node)), None];
        let ids: BTreeSet<&PoolId> = homes.iter().filter_map(|home| self.by_home.get(home)).flatten().collect();
        budget.spend(1 + ids.len())?;
        let mut offers = Offers::default();
        for (pool_id, pool) in ids.into_iter().filter_map(|id| self.pools.get_key_value(id)) {
            match pool.contents() {
                Ok(contents) => {
                    let mut positions: Vec<usize> =
                        homes.iter().filter_map(|home| contents.by_node.get(home)).flatten().copied().collect();
                    budget.spend(positions.len())?;
                    positions.sort_unstable();
                    for member in positions.into_iter().map(|position| &contents.members[position]) {
                        if member.device.reach.includes(node, labels) {
                            let usage = pool.usage.get(&member.device.name);
                            offers.devices.push(Offer { pool_id, pool, contents, member, usage });
                        }
                    }
                }
                Err(defect) if reaches(pool, node, labels, budget)? => offers.defects.push(defect),
                Err(_) => {}
            }
        }
        offers.devices.sort_by_key(|offer| offer.contents.has_binding_conditions);
        Ok(offers)
    }
}

fn reaches(pool: &Pool, node: &Arc<str>, labels: &LabelMap, budget: &Budget) -> Result<bool, Abort> {
    if pool.homes.contains_key(&Some(Arc::clone(node))) {
        return Ok(true);
    }
    for slice in pool.newest_slices() {
        budget.spend(1 + slice.reaches.len())?;
        if slice.reaches.iter().any(|reach| reach.includes(node, labels)) {
            return Ok(true);
        }
    }
    Ok(false)
}
