//! Which Service has which address of the pool.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use trireme_controlloop::ObjectKey;
use trireme_primitives::ip_family::IpFamily;

use super::requested::{AddressRequest, FamilyPolicy};
use crate::common::address_pool::AddressPool;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AllocationError {
    #[error("the pool has no free {0} address")]
    Exhausted(IpFamily),
    #[error("the pool has no {0} addresses")]
    NoSuchFamily(IpFamily),
    #[error("{0} is not in the pool")]
    NotInPool(IpAddr),
    #[error("{0} is the address of a node")]
    NodeAddress(IpAddr),
    #[error("{address} belongs to the Service {owner}")]
    Taken { address: IpAddr, owner: ObjectKey },
    #[error("the Service has no address family for {0}")]
    UnwantedFamily(IpAddr),
}

/// The owner of each address in use.
#[derive(Debug)]
pub struct Allocations {
    pool: AddressPool,
    owners: BTreeMap<IpAddr, ObjectKey>,
}

impl Allocations {
    pub fn new(pool: AddressPool) -> Self {
        Self { pool, owners: BTreeMap::new() }
    }

    /// Records the addresses that a Service has already. Keeps the earlier owner of an address.
    pub fn restore(&mut self, service: &ObjectKey, addresses: &[IpAddr]) {
        for address in addresses.iter().filter(|address| self.pool.contains(**address)) {
            self.owners.entry(*address).or_insert_with(|| service.clone());
        }
    }

    pub fn has_any(&self, service: &ObjectKey) -> bool {
        self.owners.values().any(|owner| owner == service)
    }

    /// Gives the Service the addresses that it requests. It keeps those in `current` that fit. On an error nothing changes.
    ///
    /// # Errors
    /// When the pool cannot satisfy the request.
    pub fn assign(
        &mut self,
        service: &ObjectKey,
        request: &AddressRequest,
        current: &[IpAddr],
        node_addresses: &BTreeSet<IpAddr>,
    ) -> Result<Vec<IpAddr>, AllocationError> {
        let addresses = if request.addresses.is_empty() {
            self.choose(service, request, current, node_addresses)?
        } else {
            for address in &request.addresses {
                self.check(service, *address, &request.families, node_addresses)?;
            }
            request.addresses.clone()
        };
        self.owners.retain(|address, owner| owner != service || addresses.contains(address));
        self.owners.extend(addresses.iter().map(|address| (*address, service.clone())));
        Ok(addresses)
    }

    fn check(
        &self,
        service: &ObjectKey,
        address: IpAddr,
        families: &[IpFamily],
        node_addresses: &BTreeSet<IpAddr>,
    ) -> Result<(), AllocationError> {
        if !self.pool.contains(address) {
            return Err(AllocationError::NotInPool(address));
        }
        if !families.contains(&IpFamily::of(address)) {
            return Err(AllocationError::UnwantedFamily(address));
        }
        if node_addresses.contains(&address) {
            return Err(AllocationError::NodeAddress(address));
        }
        match self.owners.get(&address).filter(|owner| *owner != service) {
            Some(owner) => Err(AllocationError::Taken { address, owner: owner.clone() }),
            None => Ok(()),
        }
    }

    /// One address of each family.
    fn choose(
        &self,
        service: &ObjectKey,
        request: &AddressRequest,
        current: &[IpAddr],
        node_addresses: &BTreeSet<IpAddr>,
    ) -> Result<Vec<IpAddr>, AllocationError> {
        let mut chosen = Vec::new();
        let mut failure = None;
        for family in &request.families {
            let kept = current.iter().copied().find(|address| self.check(service, *address, &[*family], node_addresses).is_ok());
            let is_taken = |address: IpAddr| {
                node_addresses.contains(&address) || self.owners.get(&address).is_some_and(|owner| owner != service)
            };
            match kept.or_else(|| self.pool.first_free(*family, is_taken)) {
                Some(address) => chosen.push(address),
                None if self.pool.has_family(*family) => failure = failure.or(Some(AllocationError::Exhausted(*family))),
                None => failure = failure.or(Some(AllocationError::NoSuchFamily(*family))),
            }
        }
        match failure {
            Some(failure) if chosen.is_empty() || request.policy == FamilyPolicy::All => Err(failure),
            _ => Ok(chosen),
        }
    }

    /// Frees the addresses of the Service. Returns whether it had any.
    pub fn release(&mut self, service: &ObjectKey) -> bool {
        let before = self.owners.len();
        self.owners.retain(|_, owner| owner != service);
        self.owners.len() < before
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn addresses(text: &str) -> Vec<IpAddr> {
        text.split_whitespace().map(|address| address.parse().unwrap()).collect()
    }

    fn key(name: &str) -> ObjectKey {
        ObjectKey::new("n", name)
    }

    fn allocations(ranges: &str) -> Allocations {
        let ranges = ranges.split(',').map(|range| range.parse().unwrap()).collect();
        Allocations::new(AddressPool::new(ranges, &[]).unwrap())
    }

    fn request(families: &[IpFamily], policy: FamilyPolicy, chosen: &str) -> AddressRequest {
        AddressRequest { families: families.to_vec(), policy, addresses: addresses(chosen) }
    }

    #[test]
    fn requests_are_granted_or_refused() {
        use FamilyPolicy::{All, AsAvailable};
        use IpFamily::{V4, V6};
        // The pool has three addresses; `other` has the first, a node the last.
        let cases = [
            (request(&[V4], All, ""), "", Ok("192.0.2.2")),
            (request(&[V4], All, ""), "192.0.2.2", Ok("192.0.2.2")),
            (request(&[V4], All, ""), "192.0.2.1", Ok("192.0.2.2")),
            (request(&[V4], All, ""), "203.0.113.9", Ok("192.0.2.2")),
            (request(&[V4], All, "192.0.2.2"), "", Ok("192.0.2.2")),
            (request(&[V4], All, "192.0.2.1"), "", Err("192.0.2.1 belongs to the Service n/other")),
            (request(&[V4], All, "192.0.2.3"), "", Err("192.0.2.3 is the address of a node")),
            (request(&[V4], All, "192.0.2.4"), "", Err("192.0.2.4 is not in the pool")),
            (request(&[V6], All, "192.0.2.2"), "", Err("the Service has no address family for 192.0.2.2")),
            (request(&[V6], All, ""), "", Err("the pool has no IPv6 addresses")),
            (request(&[V4, V6], All, ""), "", Err("the pool has no IPv6 addresses")),
            (request(&[V4, V6], AsAvailable, ""), "", Ok("192.0.2.2")),
        ];
        for (request, current, expected) in cases {
            let mut allocations = allocations("192.0.2.1-192.0.2.3");
            allocations.restore(&key("other"), &addresses("192.0.2.1"));
            let nodes = addresses("192.0.2.3").into_iter().collect();
            let assigned = allocations.assign(&key("web"), &request, &addresses(current), &nodes);
            assert_eq!(
                assigned.map_err(|error| error.to_string()),
                expected.map(addresses).map_err(str::to_owned),
                "{request:?}"
            );
        }
    }

    #[test]
    fn a_released_address_goes_to_the_next_service() {
        let mut allocations = allocations("192.0.2.1");
        let any = request(&[IpFamily::V4], FamilyPolicy::All, "");
        let assign = |allocations: &mut Allocations, name: &str| allocations.assign(&key(name), &any, &[], &BTreeSet::new());
        assert_eq!(assign(&mut allocations, "a"), Ok(addresses("192.0.2.1")));
        assert_eq!(assign(&mut allocations, "b"), Err(AllocationError::Exhausted(IpFamily::V4)));
        assert!(allocations.release(&key("a")) && !allocations.release(&key("b")));
        assert_eq!(assign(&mut allocations, "b"), Ok(addresses("192.0.2.1")));
    }

    proptest! {
        /// No two Services ever have the same address, whatever they ask for and in which order.
        #[test]
        fn each_address_has_one_owner(steps in proptest::collection::vec((0_u8..6, 0_u8..12, any::<bool>()), 1..40)) {
            let mut allocations = allocations("192.0.2.0-192.0.2.4");
            let mut granted: BTreeMap<u8, Vec<IpAddr>> = BTreeMap::new();
            for (service, wish, is_release) in steps {
                let name = key(&service.to_string());
                if is_release {
                    prop_assert_eq!(allocations.release(&name), granted.remove(&service).is_some());
                    continue;
                }
                let chosen = if wish < 8 { format!("192.0.2.{wish}") } else { String::new() };
                let current = granted.get(&service).cloned().unwrap_or_default();
                let request = request(&[IpFamily::V4], FamilyPolicy::All, &chosen);
                if let Ok(addresses) = allocations.assign(&name, &request, &current, &BTreeSet::new()) {
                    granted.insert(service, addresses);
                }
                let all: Vec<&IpAddr> = granted.values().flatten().collect();
                prop_assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len());
            }
        }
    }
}
