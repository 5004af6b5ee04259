//! Allocates subnets of the pods' address range to nodes. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use trireme_primitives::ip_cidr::IpCidr;

/// The subnets of the range and the nodes that have them. A subnet can have several nodes only if nodes registered with
/// overlapping CIDRs. A subnet that has a node is never allocated.
#[derive(Debug)]
pub struct Allocator {
    range: IpCidr,
    /// The prefix length of a subnet.
    prefix: u8,
    /// The nodes of each subnet, by its position in the range. Free subnets are absent.
    nodes_by_position: BTreeMap<u64, BTreeSet<String>>,
    /// The CIDRs of each node, allocated here or registered with it.
    cidrs_by_node: BTreeMap<String, BTreeSet<IpCidr>>,
    /// Where the search for a free subnet starts: after the last allocated one, so that a freed subnet is not reused at once.
    next: u64,
}

impl Allocator {
    /// Allocates subnets with a prefix length of `prefix` from `range`.
    pub fn new(range: IpCidr, prefix: u8) -> Self {
        Allocator { range, prefix, nodes_by_position: BTreeMap::new(), cidrs_by_node: BTreeMap::new(), next: 0 }
    }

    /// Marks a CIDR as used by the node. One of the other IP version takes nothing from this range.
    pub fn occupy(&mut self, node: &str, cidr: IpCidr) {
        if cidr.is_ipv4() != self.range.is_ipv4() {
            return;
        }
        self.cidrs_by_node.entry(node.to_owned()).or_default().insert(cidr);
        if let Some((first, last)) = self.range.overlapped(self.prefix, cidr) {
            for position in first..=last {
                self.nodes_by_position.entry(position).or_default().insert(node.to_owned());
            }
        }
    }

    /// Frees everything that the node has.
    pub fn release(&mut self, node: &str) {
        for cidr in self.cidrs_by_node.remove(node).unwrap_or_default() {
            let Some((first, last)) = self.range.overlapped(self.prefix, cidr) else { continue };
            for position in first..=last {
                if let Some(nodes) = self.nodes_by_position.get_mut(&position) {
                    nodes.remove(node);
                    if nodes.is_empty() {
                        self.nodes_by_position.remove(&position);
                    }
                }
            }
        }
    }

    /// Returns the subnet that the node already has, or allocates a free one. `None` if there is no free one.
    pub fn allocate(&mut self, node: &str) -> Option<IpCidr> {
        if let Some(cidr) = self.cidrs_by_node.get(node).and_then(BTreeSet::first) {
            return Some(*cidr);
        }
        let count = self.range.subnets(self.prefix);
        if self.nodes_by_position.len() as u64 >= count {
            return None;
        }
        let position =
            (0..count).map(|step| (self.next + step) % count).find(|position| !self.nodes_by_position.contains_key(position))?;
        let cidr = self.range.subnet(self.prefix, position)?;
        self.next = (position + 1) % count;
        self.occupy(node, cidr);
        assert_eq!(
            self.nodes_by_position.get(&position).map(BTreeSet::len),
            Some(1),
            "{cidr} was allocated to {node} but belongs to another node"
        );
        Some(cidr)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn cidr(text: &str) -> IpCidr {
        text.parse().unwrap()
    }

    #[test]
    fn subnets_are_allocated_in_order_and_not_reused_at_once() {
        let mut allocator = Allocator::new(cidr("10.0.0.0/22"), 24);
        assert_eq!(allocator.allocate("a"), Some(cidr("10.0.0.0/24")));
        assert_eq!(allocator.allocate("a"), Some(cidr("10.0.0.0/24")), "asking again gives the same");
        assert_eq!(allocator.allocate("b"), Some(cidr("10.0.1.0/24")));
        allocator.release("a");
        assert_eq!(allocator.allocate("c"), Some(cidr("10.0.2.0/24")));
        assert_eq!(allocator.allocate("d"), Some(cidr("10.0.3.0/24")));
        assert_eq!(allocator.allocate("e"), Some(cidr("10.0.0.0/24")));
        assert_eq!(allocator.allocate("f"), None);
        allocator.release("c");
        assert_eq!(allocator.allocate("f"), Some(cidr("10.0.2.0/24")));
    }

    #[test]
    fn registered_cidrs_are_never_allocated() {
        let mut allocator = Allocator::new(cidr("10.0.0.0/22"), 24);
        allocator.occupy("wide", cidr("10.0.0.0/23"));
        allocator.occupy("twin", cidr("10.0.1.0/24"));
        allocator.occupy("elsewhere", cidr("192.168.0.0/24"));
        assert_eq!(allocator.allocate("a"), Some(cidr("10.0.2.0/24")));
        allocator.release("wide");
        assert_eq!(allocator.allocate("b"), Some(cidr("10.0.3.0/24")));
        assert_eq!(allocator.allocate("c"), Some(cidr("10.0.0.0/24")));
        assert_eq!(allocator.allocate("d"), None, "twin still has 10.0.1.0/24");
    }

    #[test]
    fn each_ip_version_has_its_own_subnets() {
        let mut allocator = Allocator::new(cidr("fd00:244::/48"), 64);
        allocator.occupy("a", cidr("10.0.0.0/24"));
        allocator.occupy("b", cidr("fd00:244::/64"));
        assert_eq!(allocator.allocate("a"), Some(cidr("fd00:244:0:1::/64")));
    }

    #[test]
    fn a_range_smaller_than_a_subnet_has_none() {
        assert_eq!(Allocator::new(cidr("10.0.0.0/25"), 24).allocate("a"), None);
    }

    proptest! {
        /// No subnet ever has two nodes, and no node is refused while a subnet is free.
        #[test]
        fn every_node_has_its_own_subnet(steps in proptest::collection::vec((0_u8..12, any::<bool>()), 0..80)) {
            let mut allocator = Allocator::new(cidr("10.0.0.0/21"), 24);
            let mut given: BTreeMap<u8, IpCidr> = BTreeMap::new();
            for (node, come) in steps {
                if come {
                    match allocator.allocate(&node.to_string()) {
                        Some(part) => {
                            prop_assert!(given.iter().all(|(other, theirs)| *other == node || *theirs != part));
                            let before = given.insert(node, part);
                            prop_assert!(before.is_none_or(|before| before == part));
                        }
                        None => prop_assert_eq!(given.len(), 8),
                    }
                } else {
                    allocator.release(&node.to_string());
                    given.remove(&node);
                }
            }
        }
    }
}
