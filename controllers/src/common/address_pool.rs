//! The addresses that Services of type LoadBalancer can have.

use std::{fmt, net::IpAddr, str::FromStr};

use trireme_primitives::{ip_cidr::IpCidr, ip_family::IpFamily, names::is_dns1123_subdomain};

/// Addresses of one family, from `first` to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressRange {
    first: IpAddr,
    last: IpAddr,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PoolError {
    #[error("{0:?} is neither a CIDR such as 192.0.2.0/28 nor a range such as 192.0.2.10-192.0.2.20")]
    Syntax(String),
    #[error("{0:?} is not a valid name for a pool; use lower case letters, digits and hyphens")]
    Name(String),
    #[error("{range} overlaps {other}, {why}")]
    Overlap { range: AddressRange, other: String, why: String },
}

impl AddressRange {
    fn new(first: IpAddr, last: IpAddr) -> Option<Self> {
        (IpFamily::of(first) == IpFamily::of(last) && first <= last).then_some(Self { first, last })
    }

    /// The range of a CIDR. Leaves out the first address and, for IPv4, the last, because neighbours take them for the network
    /// itself.
    fn of_cidr(cidr: IpCidr) -> Self {
        let last = cidr.last_index();
        let (first, last) = match cidr.family() {
            _ if last < 3 => (0, last),
            IpFamily::V4 => (1, last - 1),
            IpFamily::V6 => (1, last),
        };
        let address = |index| cidr.nth(index).unwrap_or(cidr.first());
        Self { first: address(first), last: address(last) }
    }

    fn family(self) -> IpFamily {
        IpFamily::of(self.first)
    }

    fn contains(self, address: IpAddr) -> bool {
        // All IPv4 addresses are less than all IPv6 addresses.
        (self.first..=self.last).contains(&address)
    }

    fn overlaps(self, other: Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }

    fn addresses(self) -> impl Iterator<Item = IpAddr> {
        std::iter::successors(Some(self.first), move |address| next(*address).filter(|next| *next <= self.last))
    }
}

fn next(address: IpAddr) -> Option<IpAddr> {
    match address {
        IpAddr::V4(address) => u32::from(address).checked_add(1).map(|next| IpAddr::V4(next.into())),
        IpAddr::V6(address) => u128::from(address).checked_add(1).map(|next| IpAddr::V6(next.into())),
    }
}

impl FromStr for AddressRange {
    type Err = PoolError;

    fn from_str(text: &str) -> Result<Self, PoolError> {
        let range = if text.contains('/') {
            text.trim().parse().ok().map(Self::of_cidr)
        } else {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            first.trim().parse().ok().zip(last.trim().parse().ok()).and_then(|(first, last)| Self::new(first, last))
        };
        range.ok_or_else(|| PoolError::Syntax(text.to_owned()))
    }
}

impl fmt::Display for AddressRange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.first, self.last)
    }
}

/// The name of the pool that has the ranges without a name.
pub const DEFAULT_POOL: &str = "default";

/// `RANGE`, or `POOL=RANGE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolRange {
    pool: String,
    range: AddressRange,
}

impl FromStr for PoolRange {
    type Err = PoolError;

    fn from_str(text: &str) -> Result<Self, PoolError> {
        let (pool, range) = text.split_once('=').unwrap_or((DEFAULT_POOL, text));
        if !is_dns1123_subdomain(pool.trim()).is_empty() {
            return Err(PoolError::Name(pool.to_owned()));
        }
        Ok(Self { pool: pool.trim().to_owned(), range: range.parse()? })
    }
}

impl serde::Serialize for PoolRange {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.pool.as_str() {
            DEFAULT_POOL => serializer.collect_str(&self.range),
            pool => serializer.collect_str(&format_args!("{pool}={}", self.range)),
        }
    }
}

/// The ranges of the pool. Without any, Services of type LoadBalancer wait for another controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressPool {
    ranges: Vec<PoolRange>,
}

impl AddressPool {
    /// A pool of these ranges. `reserved` are CIDRs that the cluster uses otherwise, each with its purpose.
    ///
    /// # Errors
    /// When ranges overlap.
    pub fn new(ranges: Vec<PoolRange>, reserved: &[(String, &str)]) -> Result<Self, PoolError> {
        for (position, PoolRange { range, .. }) in ranges.iter().enumerate() {
            let overlap = |other: String, why: &str| PoolError::Overlap { range: *range, other, why: why.to_owned() };
            for (cidr, purpose) in reserved {
                if cidr.parse::<AddressRange>()?.overlaps(*range) {
                    return Err(overlap(cidr.clone(), purpose));
                }
            }
            if let Some(other) = ranges.iter().skip(position + 1).map(|other| other.range).find(|other| other.overlaps(*range)) {
                return Err(overlap(other.to_string(), "another range of the pool"));
            }
        }
        Ok(Self { ranges })
    }

    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The ranges with this name.
    pub fn named(&self, name: &str) -> AddressPool {
        AddressPool { ranges: self.ranges.iter().filter(|range| range.pool == name).cloned().collect() }
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.ranges.iter().any(|it| it.range.contains(address))
    }

    pub fn has_family(&self, family: IpFamily) -> bool {
        self.ranges.iter().any(|it| it.range.family() == family)
    }

    /// The first address of the family that is free.
    pub fn first_free(&self, family: IpFamily, is_taken: impl Fn(IpAddr) -> bool) -> Option<IpAddr> {
        let ranges = self.ranges.iter().map(|it| it.range).filter(|range| range.family() == family);
        ranges.flat_map(AddressRange::addresses).find(|address| !is_taken(*address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(text: &str) -> AddressRange {
        text.parse().unwrap()
    }

    #[test]
    fn ranges_are_parsed() {
        let cases = [
            ("192.0.2.0/28", "192.0.2.1-192.0.2.14"),
            ("192.0.2.9/30", "192.0.2.9-192.0.2.10"),
            ("192.0.2.8/31", "192.0.2.8-192.0.2.9"),
            ("192.0.2.8/32", "192.0.2.8-192.0.2.8"),
            ("192.0.2.8", "192.0.2.8-192.0.2.8"),
            ("192.0.2.8 - 192.0.2.10", "192.0.2.8-192.0.2.10"),
            ("0.0.0.0/0", "0.0.0.1-255.255.255.254"),
            ("fd00::/126", "fd00::1-fd00::3"),
            ("::/0", "::1-ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"),
            ("fd00::1-fd00::f", "fd00::1-fd00::f"),
        ];
        for (text, expected) in cases {
            assert_eq!(range(text).to_string(), expected, "{text}");
            assert_eq!(range(expected), range(text));
        }
        for bad in
            ["", "x", "192.0.2.0/33", "192.0.2.0/-1", "192.0.2.9-192.0.2.8", "192.0.2.1-fd00::1", "fd00::/129", "192.0.2.1-"]
        {
            assert_eq!(bad.parse::<AddressRange>(), Err(PoolError::Syntax(bad.to_owned())));
        }
    }

    #[test]
    fn overlaps_are_refused() {
        let reserved = [("10.244.0.0/16", "the range of pods"), ("10.96.0.0/12", "the range of Services")];
        let reserved = reserved.map(|(cidr, purpose)| (cidr.to_owned(), purpose));
        let refusal = |texts: &[&str]| {
            let pool = AddressPool::new(texts.iter().map(|text| text.parse().unwrap()).collect(), &reserved);
            pool.err().map(|error| error.to_string())
        };
        assert_eq!(refusal(&["192.0.2.0/28", "192.0.2.20", "fd00::/64"]), None);
        let cases = [
            (&["10.244.0.10"][..], "10.244.0.10-10.244.0.10 overlaps 10.244.0.0/16, the range of pods"),
            (&["192.0.2.1", "10.0.0.0-10.96.0.1"], "10.0.0.0-10.96.0.1 overlaps 10.96.0.0/12, the range of Services"),
            (&["192.0.2.0/28", "192.0.2.14"], "192.0.2.1-192.0.2.14 overlaps 192.0.2.14-192.0.2.14, another range of the pool"),
        ];
        for (texts, expected) in cases {
            assert_eq!(refusal(texts).as_deref(), Some(expected));
        }
    }

    #[test]
    fn the_first_free_address_is_found_across_ranges() {
        let pool =
            AddressPool::new(["192.0.2.1-192.0.2.2", "fd00::1", "192.0.2.9"].map(|text| text.parse().unwrap()).into(), &[])
                .unwrap();
        let free = |taken: &[&str], family| {
            let taken: Vec<IpAddr> = taken.iter().map(|text| text.parse().unwrap()).collect();
            pool.first_free(family, |address| taken.contains(&address)).map(|address| address.to_string())
        };
        assert_eq!(free(&["192.0.2.1"], IpFamily::V4).as_deref(), Some("192.0.2.2"));
        assert_eq!(free(&["192.0.2.1", "192.0.2.2"], IpFamily::V4).as_deref(), Some("192.0.2.9"));
        assert_eq!(free(&["192.0.2.1", "192.0.2.2", "192.0.2.9"], IpFamily::V4), None);
        assert_eq!(free(&[], IpFamily::V6).as_deref(), Some("fd00::1"));
        assert!(!pool.contains("192.0.2.3".parse().unwrap()) && pool.contains("fd00::1".parse().unwrap()));
    }
}
