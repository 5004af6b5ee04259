//! The addresses that no Service may take with an external IP: those of pods and of masters (CVE-2020-8554).

use std::{collections::BTreeSet, net::IpAddr};

use trireme_primitives::ip_cidr::IpCidr;

use crate::ranges::without_nested;

/// Sorted ranges that do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProtectedAddresses(Vec<IpCidr>);

impl ProtectedAddresses {
    pub fn contains(&self, address: IpAddr) -> bool {
        let after = self.0.partition_point(|range| range.first() <= address);
        self.0[..after].last().is_some_and(|range| range.contains(address))
    }
}

impl FromIterator<IpCidr> for ProtectedAddresses {
    fn from_iter<I: IntoIterator<Item = IpCidr>>(ranges: I) -> Self {
        let ranges: BTreeSet<IpCidr> = ranges.into_iter().collect();
        Self(without_nested(&ranges).into_iter().collect())
    }
}
