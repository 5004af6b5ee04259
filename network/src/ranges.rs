//! Sets of address ranges.

use std::{collections::BTreeSet, net::IpAddr};

use trireme_primitives::ip_cidr::IpCidr;

/// Sorted ranges that do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeSet(Vec<IpCidr>);

impl RangeSet {
    pub fn contains(&self, address: IpAddr) -> bool {
        let after = self.0.partition_point(|range| range.first() <= address);
        self.0[..after].last().is_some_and(|range| range.contains(address))
    }
}

impl FromIterator<IpCidr> for RangeSet {
    fn from_iter<I: IntoIterator<Item = IpCidr>>(ranges: I) -> Self {
        let ranges: BTreeSet<IpCidr> = ranges.into_iter().collect();
        Self(without_nested(&ranges).into_iter().collect())
    }
}

/// Removes ranges that are part of another one, which nftables would refuse.
pub fn without_nested(ranges: &BTreeSet<IpCidr>) -> BTreeSet<IpCidr> {
    let mut kept: BTreeSet<IpCidr> = BTreeSet::new();
    // In this order, a range comes directly after those that contain it and their other parts.
    for range in ranges {
        if !kept.last().is_some_and(|last| last.contains_range(*range)) {
            kept.insert(*range);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_ranges_are_left_out() {
        let ranges = ["10.0.0.0/8", "10.0.0.0/24", "10.244.0.0/16", "10.244.3.7/32", "11.0.0.0/24", "fd00::/64", "fd00::1/128"];
        let kept = without_nested(&ranges.iter().map(|range| range.parse().unwrap()).collect());
        assert_eq!(kept, ["10.0.0.0/8", "11.0.0.0/24", "fd00::/64"].iter().map(|range| range.parse().unwrap()).collect());
    }
}
