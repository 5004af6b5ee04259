//! What the nftables table should contain for all Services, and what a change of some Services changes in it.

use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    sync::Arc,
};

use super::{
    items::{TableItem, Value, items},
    service_plan::{FrontendKind, PortPlan, ServicePlan},
};
use crate::protocol::Protocol;

/// An item that is new, different or gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ItemChange {
    pub item: TableItem,
    pub before: Option<Value>,
    pub after: Option<Value>,
}

/// The contents of the table. They depend only on the current plans, and not on their history, except for the order of endpoints.
#[derive(Debug, Default)]
pub struct Ruleset {
    plans: HashMap<Arc<str>, ServicePlan>,
    /// What each Service wants. If several want the same item, the first in this order gets it: by the kind of address, then by
    /// the name of the Service.
    wanted: BTreeMap<(TableItem, FrontendKind, Arc<str>), Value>,
}

impl Ruleset {
    /// Replaces the plans of these Services. The plan of a deleted Service is empty.
    pub fn update(&mut self, plans: impl IntoIterator<Item = (String, ServicePlan)>) -> Vec<ItemChange> {
        let mut before: BTreeMap<TableItem, Option<Value>> = BTreeMap::new();
        for (service, mut plan) in plans {
            let service: Arc<str> = service.into();
            let old = self.plans.remove(&service).unwrap_or_default();
            keep_order(&old, &mut plan);
            if old == plan {
                self.remember(service, plan);
                continue;
            }
            let old_items = items(&service, &old);
            let new_items = items(&service, &plan);
            for (item, _) in old_items.keys().chain(new_items.keys()) {
                if !before.contains_key(item) {
                    before.insert(item.clone(), self.get(item).cloned());
                }
            }
            for (item, kind) in old_items.into_keys() {
                self.wanted.remove(&(item, kind, service.clone()));
            }
            self.wanted.extend(new_items.into_iter().map(|((item, kind), value)| ((item, kind, service.clone()), value)));
            self.remember(service, plan);
        }
        let changes = before.into_iter().map(|(item, before)| ItemChange { after: self.get(&item).cloned(), before, item });
        changes.filter(|change| change.before != change.after).collect()
    }

    fn remember(&mut self, service: Arc<str>, plan: ServicePlan) {
        if plan != ServicePlan::default() {
            self.plans.insert(service, plan);
        }
    }

    fn get(&self, item: &TableItem) -> Option<&Value> {
        let first = (item.clone(), FrontendKind::ClusterIp, Arc::from(""));
        self.wanted.range(first..).next().filter(|((found, _, _), _)| found == item).map(|(_, value)| value)
    }

    /// All items, each once.
    pub fn all(&self) -> impl Iterator<Item = (&TableItem, &Value)> {
        let mut last = None;
        self.wanted.iter().filter_map(move |((item, _, _), value)| {
            let is_first = last != Some(item);
            last = Some(item);
            is_first.then_some((item, value))
        })
    }

    pub fn plans(&self) -> impl Iterator<Item = (&str, &ServicePlan)> {
        self.plans.iter().map(|(service, plan)| (&**service, plan))
    }

    pub fn plan(&self, service: &str) -> Option<&ServicePlan> {
        self.plans.get(service)
    }
}

/// Orders the endpoints of the new plan as they are in the old plan. So a new endpoint changes one element of the table, and not
/// the position of all others.
fn keep_order(old: &ServicePlan, new: &mut ServicePlan) {
    let old_ports: HashMap<_, &PortPlan> = old.ports.iter().map(|port| (port_identity(port), port)).collect();
    for port in &mut new.ports {
        if let Some(old) = old_ports.get(&port_identity(port)) {
            port.cluster_endpoints = in_old_order(&old.cluster_endpoints, &port.cluster_endpoints);
            port.local_endpoints = in_old_order(&old.local_endpoints, &port.local_endpoints);
        }
    }
}

/// The new endpoints, each at its old position where that is possible.
fn in_old_order(old: &[SocketAddr], new: &[SocketAddr]) -> Vec<SocketAddr> {
    // Both lists can be long, so the positions are looked up.
    let old_positions: HashMap<&SocketAddr, usize> = old.iter().enumerate().map(|(index, address)| (address, index)).collect();
    let mut slots = vec![None; new.len()];
    let mut others = Vec::new();
    for address in new {
        match old_positions.get(address).and_then(|index| slots.get_mut(*index)) {
            Some(slot) => *slot = Some(*address),
            None => others.push(*address),
        }
    }
    let mut others = others.into_iter();
    slots.into_iter().filter_map(|slot| slot.or_else(|| others.next())).collect()
}

/// What identifies a port across two plans of one Service: its name, its protocol, and whether it is for IPv4.
fn port_identity(port: &PortPlan) -> (String, Protocol, Option<bool>) {
    let is_ipv4 = port.frontends.first().map(|frontend| frontend.address.is_ipv4());
    (port.name.clone(), port.protocol, is_ipv4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_keep_their_positions() {
        let addresses = |hosts: &[u8]| -> Vec<SocketAddr> { hosts.iter().map(|host| ([10, 0, 0, *host], 80).into()).collect() };
        for (old, new, expected) in [
            (&[][..], &[1, 2, 3][..], &[1, 2, 3][..]),
            (&[1, 3], &[1, 2, 3], &[1, 3, 2]),
            (&[1, 2, 3], &[2, 3], &[3, 2]),
            (&[1, 2, 3], &[1, 3, 4], &[1, 4, 3]),
            (&[1, 2, 3], &[], &[]),
        ] {
            assert_eq!(in_old_order(&addresses(old), &addresses(new)), addresses(expected), "{old:?} to {new:?}");
        }
    }
}
