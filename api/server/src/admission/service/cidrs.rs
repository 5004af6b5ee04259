//! The ranges of Services' addresses: one for each address family of the cluster.

use std::{fmt, net::IpAddr, str::FromStr};

use trireme_primitives::{ip_cidr::IpCidr, ip_family::IpFamily};

/// The allowed lengths of a range's prefix.
const V4_PREFIX_LENGTHS: std::ops::RangeInclusive<u8> = 8..=30;
const V6_PREFIX_LENGTHS: std::ops::RangeInclusive<u8> = 64..=126;

#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum ConfigError {
    #[error("{0:?} is neither an IPv4 CIDR of /8 to /30, such as 10.96.0.0/12, nor an IPv6 CIDR of /64 to /126")]
    ServiceCidr(String),
    #[error("{0:?} has more than one range of the same address family")]
    SameFamily(String),
}

/// A range of Services' addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceCidr(IpCidr);

impl ServiceCidr {
    /// A range of a ServiceCIDR object. `None` if it has no address that can be allocated.
    pub fn of_any_size(text: &str) -> Option<Self> {
        text.parse().ok().filter(|range: &IpCidr| range.last_index() > 1).map(Self)
    }

    pub fn range(self) -> IpCidr {
        self.0
    }

    pub fn family(self) -> IpFamily {
        self.0.family()
    }

    /// How many addresses can be allocated. The first and the last address of the range cannot.
    pub fn size(self) -> u128 {
        self.0.last_index() - 1
    }

    /// The address at a position, counted from 0.
    pub fn address(self, position: u128) -> IpAddr {
        assert!(position < self.size(), "position {position} is outside of {self}");
        self.0.nth(position + 1).unwrap_or(self.0.last())
    }

    /// How many addresses at the start are left to Services that choose their address, such as the cluster's DNS. Others get them
    /// only when all others are in use (KEP-3070).
    pub fn reserved(self) -> u128 {
        const FEWEST: u128 = 16;
        if self.size() <= FEWEST { 0 } else { (self.size() / 16).clamp(FEWEST, 256) }
    }

    /// Whether an address can be allocated.
    pub fn contains(self, address: IpAddr) -> bool {
        self.0.contains(address) && address != self.0.first() && address != self.0.last()
    }
}

impl fmt::Display for ServiceCidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for ServiceCidr {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        text.parse().ok().filter(has_allowed_size).map(Self).ok_or_else(|| ConfigError::ServiceCidr(text.to_owned()))
    }
}

/// The cluster's ranges of Services' addresses, such as `10.96.0.0/12,fd00:10:96::/112`. The first one is for Services that ask
/// for no family.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceCidrs {
    first: ServiceCidr,
    second: Option<ServiceCidr>,
}

impl Default for ServiceCidrs {
    /// `10.96.0.0/12`
    fn default() -> Self {
        Self { first: ServiceCidr(IpCidr::SERVICES), second: None }
    }
}

impl ServiceCidrs {
    pub fn all(&self) -> impl Iterator<Item = ServiceCidr> {
        std::iter::once(self.first).chain(self.second)
    }

    pub fn families(&self) -> Vec<IpFamily> {
        self.all().map(ServiceCidr::family).collect()
    }

    /// The address of the `kubernetes` Service.
    pub fn kubernetes_service(&self) -> IpAddr {
        self.first.address(0)
    }

    /// The address of the cluster's DNS server: the tenth, as `kubeadm` chooses it. `None` if the range is too small.
    pub fn dns(&self) -> Option<IpAddr> {
        const POSITION: u128 = 9;
        (POSITION < self.first.size()).then(|| self.first.address(POSITION))
    }
}

impl FromStr for ServiceCidrs {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        let (first, second) = match text.split_once(',') {
            None => (text.trim().parse::<ServiceCidr>()?, None),
            Some((first, second)) => (first.trim().parse()?, Some(second.trim().parse::<ServiceCidr>()?)),
        };
        if second.is_some_and(|second| second.0.family() == first.0.family()) {
            return Err(ConfigError::SameFamily(text.to_owned()));
        }
        Ok(Self { first, second })
    }
}

fn has_allowed_size(range: &IpCidr) -> bool {
    match range.family() {
        IpFamily::V4 => V4_PREFIX_LENGTHS.contains(&range.prefix_length()),
        IpFamily::V6 => V6_PREFIX_LENGTHS.contains(&range.prefix_length()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_addresses() {
        let cases = [("10.0.0.5/30", "10.0.0.4/30", 2, "10.0.0.5"), ("fd00::7/126", "fd00::4/126", 2, "fd00::5")];
        for (text, shown, size, first) in cases {
            let range: ServiceCidr = text.parse().expect("a CIDR");
            assert_eq!(
                (range.to_string(), range.size(), range.address(0).to_string()),
                (shown.to_owned(), size, first.to_owned())
            );
            let last = first.chars().last().unwrap();
            let around = ["3", "4", "5", "6", "7", "8"].map(|end| range.contains(first.replace(last, end).parse().unwrap()));
            assert_eq!(around, [false, false, true, true, false, false], "{text}");
        }
        let largest: ServiceCidr = "10.0.0.0/8".parse().expect("a CIDR");
        let reserved = ["10.0.0.0/8", "10.0.0.0/26", "10.0.0.0/30"].map(|text| text.parse::<ServiceCidr>().unwrap().reserved());
        assert_eq!(reserved, [256, 16, 0]);
        assert_eq!(largest.address(largest.size() - 1).to_string(), "10.255.255.254");
        for broken in ["", "10.0.0.0", "10.0.0.0/33", "x/8", "10.0.0.0/31", "fd00::/63", "fd00::/127", "fd00::/129"] {
            assert_eq!(broken.parse::<ServiceCidr>(), Err(ConfigError::ServiceCidr(broken.to_owned())));
        }
    }

    #[test]
    fn a_cluster_has_one_range_for_each_family() {
        let both: ServiceCidrs = "10.96.0.0/12, fd00:10:96::/112".parse().unwrap();
        assert_eq!(both.families(), [IpFamily::V4, IpFamily::V6]);
        assert_eq!(both.all().last().unwrap().to_string(), "fd00:10:96::/112");
        assert_eq!(both.kubernetes_service().to_string(), "10.96.0.1");
        assert_eq!(both.dns(), Some("10.96.0.10".parse().unwrap()));
        assert_eq!("10.0.0.0/30".parse::<ServiceCidrs>().unwrap().dns(), None);
        assert_eq!("10.96.0.0/12".parse(), Ok(ServiceCidrs::default()));
        assert!("10.96.0.0/12,10.0.0.0/16".parse::<ServiceCidrs>().unwrap_err().to_string().contains("same address family"));
        assert!(matches!("10.96.0.0/12,fd00::/112,10.0.0.0/16".parse::<ServiceCidrs>(), Err(ConfigError::ServiceCidr(_))));
    }
}
