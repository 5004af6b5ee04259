//! Which Service has which address of the pool.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use trireme_controlloop::ObjectKey;
use trireme_primitives::ip_family::IpFamily;

use super::requested::{AddressRequest, AddressRequestError, FamilyPolicy, Usage};
use crate::common::address_pool::{AddressPool, DEFAULT_POOL};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AllocationError {
    #[error(transparent)]
    InvalidRequest(#[from] AddressRequestError),
    #[error("the pool has no free {0} address")]
    Exhausted(IpFamily),
    #[error("the pool has no {0} addresses")]
    NoSuchFamily(IpFamily),
    #[error("{0} is not in the pool")]
    NotInPool(IpAddr),
    #[error("{0} is the address of a node")]
    NodeAddress(IpAddr),
    #[error("{address} belongs to the Service {owner}{why}")]
    Taken { address: IpAddr, owner: ObjectKey, why: String },
    #[error("there is no pool {0:?}; add {0}=RANGE to the masters' setting load-balancer-pool")]
    NoSuchPool(String),
    #[error("the Service has no address family for {0}")]
    UnwantedFamily(IpAddr),
}

/// The owners of each address in use.
#[derive(Debug)]
pub struct Allocations {
    pool: AddressPool,
    owners: BTreeMap<IpAddr, BTreeMap<ObjectKey, Usage>>,
}

/// One attempt to give a Service its addresses.
struct Attempt<'a> {
    allocations: &'a Allocations,
    service: &'a ObjectKey,
    request: &'a AddressRequest,
    /// The addresses that it may have.
    pool: AddressPool,
    node_addresses: &'a BTreeSet<IpAddr>,
}

impl Allocations {
    pub fn new(pool: AddressPool) -> Self {
        Self { pool, owners: BTreeMap::new() }
    }

    /// Records the addresses that a Service has already. Keeps the earlier owner of an address that they cannot share.
    pub fn restore(&mut self, service: &ObjectKey, usage: &Usage, addresses: &[IpAddr]) {
        for address in addresses {
            if self.pool.contains(*address) && self.conflict(service, usage, *address).is_none() {
                self.owners.entry(*address).or_default().insert(service.clone(), usage.clone());
            }
        }
    }

    pub fn has_any(&self, service: &ObjectKey) -> bool {
        self.owners.values().any(|owners| owners.contains_key(service))
    }

    /// What the Service has now.
    pub fn share_of(&self, service: &ObjectKey) -> Vec<(IpAddr, Usage)> {
        self.owners.iter().filter_map(|(address, owners)| Some((*address, owners.get(service)?.clone()))).collect()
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
        let pool = request.pool.as_ref().map_or_else(|| self.pool.clone(), |name| self.pool.named(name));
        if let Some(name) = request.pool.as_ref()
            && pool.is_empty()
        {
            return Err(AllocationError::NoSuchPool(name.clone()));
        }
        let attempt = Attempt { allocations: self, service, request, pool, node_addresses };
        let addresses = if request.addresses.is_empty() {
            attempt.choose(current)?
        } else {
            for address in &request.addresses {
                attempt.check(*address)?;
            }
            request.addresses.clone()
        };
        self.release(service);
        self.restore(service, &request.usage, &addresses);
        Ok(addresses)
    }

    fn conflict(&self, service: &ObjectKey, usage: &Usage, address: IpAddr) -> Option<AllocationError> {
        self.owners.get(&address)?.iter().filter(|(owner, _)| *owner != service).find_map(|(owner, other)| {
            Some(AllocationError::Taken { address, owner: owner.clone(), why: usage.conflict_with(other)? })
        })
    }

    /// Frees the addresses of the Service. Returns whether it had any.
    pub fn release(&mut self, service: &ObjectKey) -> bool {
        let mut had_any = false;
        self.owners.retain(|_, owners| {
            had_any |= owners.remove(service).is_some();
            !owners.is_empty()
        });
        had_any
    }
}

impl Attempt<'_> {
    fn check(&self, address: IpAddr) -> Result<(), AllocationError> {
        if !self.pool.contains(address) {
            return Err(AllocationError::NotInPool(address));
        }
        if !self.request.families.contains(&IpFamily::of(address)) {
            return Err(AllocationError::UnwantedFamily(address));
        }
        if self.node_addresses.contains(&address) {
            return Err(AllocationError::NodeAddress(address));
        }
        self.allocations.conflict(self.service, &self.request.usage, address).map_or(Ok(()), Err)
    }

    /// One address of each family: the current one, one that it can share, or a free one.
    fn choose(&self, current: &[IpAddr]) -> Result<Vec<IpAddr>, AllocationError> {
        let default = self.pool.named(DEFAULT_POOL);
        let pool = if default.is_empty() { &self.pool } else { &default };
        let shareable =
            if self.request.usage.sharing_key.is_some() { self.allocations.owners.keys() } else { Default::default() };
        let mut chosen = Vec::new();
        let mut failure = None;
        for family in &self.request.families {
            let mut preferred = current.iter().chain(shareable.clone()).copied();
            let kept = preferred.find(|address| IpFamily::of(*address) == *family && self.check(*address).is_ok());
            match kept.or_else(|| pool.first_free(*family, |address| self.check(address).is_err())) {
                Some(address) => chosen.push(address),
                None if pool.has_family(*family) => failure = failure.or(Some(AllocationError::Exhausted(*family))),
                None => failure = failure.or(Some(AllocationError::NoSuchFamily(*family))),
            }
        }
        match failure {
            Some(failure) if chosen.is_empty() || self.request.policy == FamilyPolicy::All => Err(failure),
            _ => Ok(chosen),
        }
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
        AddressRequest { families: families.to_vec(), policy, addresses: addresses(chosen), pool: None, usage: Usage::default() }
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
            allocations.restore(&key("other"), &Usage::default(), &addresses("192.0.2.1"));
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

    #[test]
    fn metallbs_annotations_choose_and_share_addresses() {
        let mut allocations = allocations("dmz=198.51.100.1-198.51.100.9,192.0.2.1-192.0.2.9");
        let shared = "metallb.io/allow-shared-ip=dns metallb.io/loadBalancerIPs=192.0.2.5";
        let taken = "192.0.2.5 belongs to the Service n/0";
        // Each Service stays. The last two columns are the protocol of its port 53, and its pods if its traffic is local.
        let cases = [
            (shared, "TCP", "a", "192.0.2.5".to_owned()),
            ("metallb.universe.tf/allow-shared-ip=dns", "UDP", "", "192.0.2.5".to_owned()),
            (shared, "TCP", "", format!("{taken}, which uses TCP port 53 too")),
            (shared, "SCTP", "b", format!("{taken}, which has externalTrafficPolicy: Local and selects other pods")),
            ("metallb.universe.tf/loadBalancerIPs=192.0.2.5", "SCTP", "", taken.to_owned()),
            ("metallb.io/allow-shared-ip=other", "SCTP", "", "192.0.2.1".to_owned()),
            ("metallb.io/address-pool=dmz", "TCP", "", "198.51.100.1".to_owned()),
            ("metallb.io/loadBalancerIPs=198.51.100.7", "TCP", "", "198.51.100.7".to_owned()),
            (
                "metallb.io/address-pool=dmz metallb.io/loadBalancerIPs=192.0.2.7",
                "TCP",
                "",
                "192.0.2.7 is not in the pool".into(),
            ),
            ("metallb.io/address-pool=lan", "TCP", "", AllocationError::NoSuchPool("lan".to_owned()).to_string()),
        ];
        for (number, (annotations, protocol, pods, expected)) in cases.into_iter().enumerate() {
            let annotations: BTreeMap<_, _> = annotations.split(' ').filter_map(|pair| pair.split_once('=')).collect();
            let service = serde_json::json!({ "metadata": { "annotations": annotations }, "spec": {
                "ipFamilies": ["IPv4"], "ports": [{ "port": 53, "protocol": protocol }], "selector": { "app": pods },
                "externalTrafficPolicy": if pods.is_empty() { "Cluster" } else { "Local" } } });
            let request = AddressRequest::of(&serde_json::from_value(service).unwrap()).unwrap();
            let assigned = allocations.assign(&key(&number.to_string()), &request, &[], &BTreeSet::new());
            assert_eq!(assigned.map_or_else(|error| error.to_string(), |it| it[0].to_string()), expected, "{annotations:?}");
        }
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
