//! Ranges of addresses of either IP version.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use crate::ip_family::IpFamily;

/// A range of IPv4 or IPv6 addresses in CIDR notation, for example `10.244.0.0/16` or `fd00:10:244::/48`. No bit is set outside
/// the prefix. IPv4 ranges come first in the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct IpCidr {
    base: IpAddr,
    prefix_length: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a CIDR: {why}")]
pub struct IpCidrError {
    text: String,
    why: &'static str,
}

impl IpCidr {
    /// The default range of pods: `10.244.0.0/16`.
    pub const PODS: IpCidr = IpCidr { base: IpAddr::V4(Ipv4Addr::new(10, 244, 0, 0)), prefix_length: 16 };
    /// The default range of Services: `10.96.0.0/12`.
    pub const SERVICES: IpCidr = IpCidr { base: IpAddr::V4(Ipv4Addr::new(10, 96, 0, 0)), prefix_length: 12 };

    /// The range of `prefix_length` that contains `address`; `None` if the length is more than the address has bits.
    pub fn new(address: IpAddr, prefix_length: u8) -> Option<Self> {
        let host_bits = bits_of(address).checked_sub(prefix_length)?;
        let base = with_number(address, number(address) & !lowest_bits(host_bits));
        Some(IpCidr { base, prefix_length })
    }

    /// The range that contains only `address`.
    pub fn single(address: IpAddr) -> Self {
        IpCidr { base: address, prefix_length: bits_of(address) }
    }

    /// Parses a range that must be written with its first address. Any other address is probably a mistake.
    pub fn from_first(text: &str) -> Result<Self, IpCidrError> {
        let (address, cidr) = parse(text)?;
        if cidr.base == address {
            Ok(cidr)
        } else {
            Err(IpCidrError { text: text.to_owned(), why: "address bits are set outside the prefix" })
        }
    }

    /// The first address.
    pub fn first(self) -> IpAddr {
        self.base
    }

    /// The last address.
    pub fn last(self) -> IpAddr {
        with_number(self.base, number(self.base) | self.last_index())
    }

    pub fn prefix_length(self) -> u8 {
        self.prefix_length
    }

    pub fn family(self) -> IpFamily {
        IpFamily::of(self.base)
    }

    pub fn is_ipv4(self) -> bool {
        self.base.is_ipv4()
    }

    pub fn is_ipv6(self) -> bool {
        self.base.is_ipv6()
    }

    /// The position of the last address, counted from 0. The number of addresses would not fit for `::/0`.
    pub fn last_index(self) -> u128 {
        lowest_bits(bits_of(self.base) - self.prefix_length)
    }

    /// The address at a position, counted from 0; `None` if it is outside of the range.
    pub fn nth(self, index: u128) -> Option<IpAddr> {
        (index <= self.last_index()).then(|| with_number(self.base, number(self.base) | index))
    }

    /// The position of an address, counted from 0; `None` if it is outside of the range.
    pub fn index_of(self, address: IpAddr) -> Option<u128> {
        self.contains(address).then(|| number(address) & self.last_index())
    }

    pub fn contains(self, address: IpAddr) -> bool {
        address.is_ipv4() == self.is_ipv4() && number(address) & !self.last_index() == number(self.base)
    }

    /// Whether every address of `other` is in this range.
    pub fn contains_range(self, other: IpCidr) -> bool {
        self.prefix_length <= other.prefix_length && self.contains(other.base)
    }

    /// How many ranges of `prefix_length` fit into this one. No more than `u64::MAX` are counted.
    pub fn subnets(self, prefix_length: u8) -> u64 {
        match prefix_length.checked_sub(self.prefix_length) {
            Some(bits) if prefix_length <= bits_of(self.base) => 1_u64.checked_shl(u32::from(bits)).unwrap_or(u64::MAX),
            _ => 0,
        }
    }

    /// The subnet of `prefix_length` at a position, counted from 0; `None` if it is outside of the range.
    pub fn subnet(self, prefix_length: u8, index: u64) -> Option<Self> {
        if index >= self.subnets(prefix_length) {
            return None;
        }
        let offset = u128::from(index).checked_shl(u32::from(bits_of(self.base) - prefix_length)).unwrap_or(0);
        Some(IpCidr { base: with_number(self.base, number(self.base) | offset), prefix_length })
    }

    /// The positions of the first and the last subnet of `prefix_length` that overlap with `other`; `None` if none does.
    pub fn overlapped(self, prefix_length: u8, other: IpCidr) -> Option<(u64, u64)> {
        if self.subnets(prefix_length) == 0 {
            return None;
        }
        let (inner, outer) = if self.contains_range(other) { (other, self) } else { (self, other) };
        if !outer.contains_range(inner) {
            return None;
        }
        let position = |address: IpAddr| {
            let offset = number(address) & self.last_index();
            u64::try_from(offset.checked_shr(u32::from(bits_of(self.base) - prefix_length)).unwrap_or(0)).unwrap_or(u64::MAX)
        };
        Some((position(inner.first()), position(inner.last())))
    }
}

fn bits_of(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

fn lowest_bits(count: u8) -> u128 {
    u128::MAX.checked_shr(128 - u32::from(count)).unwrap_or(0)
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(u32::from(address)),
        IpAddr::V6(address) => u128::from(address),
    }
}

/// The address with this number, of the same IP version as `like`.
fn with_number(like: IpAddr, number: u128) -> IpAddr {
    match like {
        // An IPv4 range has only numbers below 2^32.
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::from(number as u32)),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::from(number)),
    }
}

impl fmt::Display for IpCidr {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.base, self.prefix_length)
    }
}

/// Parses an address and the range that contains it.
fn parse(text: &str) -> Result<(IpAddr, IpCidr), IpCidrError> {
    let refuse = |why| IpCidrError { text: text.to_owned(), why };
    let (address, length) = text.split_once('/').ok_or_else(|| refuse("it has no prefix length"))?;
    let address: IpAddr = address.parse().map_err(|_| refuse("it does not start with an IP address"))?;
    let length = length.parse().map_err(|_| refuse("the prefix length is not a number up to 128"))?;
    let cidr = IpCidr::new(address, length).ok_or_else(|| refuse("the prefix length is more than the address has bits"))?;
    Ok((address, cidr))
}

/// As in Kubernetes, the text may contain any address of the range.
impl FromStr for IpCidr {
    type Err = IpCidrError;

    fn from_str(text: &str) -> Result<Self, IpCidrError> {
        parse(text).map(|(_, cidr)| cidr)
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
    fn texts_are_parsed() {
        for (text, expected) in [
            ("10.244.1.7/24", "10.244.1.0/24"),
            ("fd00:10:244::5/64", "fd00:10:244::/64"),
            ("0.0.0.0/0", "0.0.0.0/0"),
            ("::/0", "::/0"),
            ("::1/128", "::1/128"),
        ] {
            assert_eq!(cidr(text).to_string(), expected);
        }
        for (bad, why) in [
            ("10.244.0.0", "no prefix length"),
            ("", "no prefix length"),
            ("10.244.0.0/33", "more than the address has bits"),
            ("::/129", "more than the address has bits"),
            ("10.0.0/8", "does not start with an IP address"),
            ("fd00::%1/64", "does not start with an IP address"),
            ("10.0.0.0/-1", "not a number"),
            ("::/300", "not a number"),
        ] {
            let error = bad.parse::<IpCidr>().unwrap_err();
            assert!(error.why.contains(why), "{error}");
        }
        assert_eq!(IpCidr::from_first("fd00::1/64").unwrap_err().text, "fd00::1/64");
        assert_eq!(IpCidr::from_first("fd00::/64"), Ok(cidr("fd00::/64")));
        assert_eq!((cidr("10.244.0.0/16"), cidr("10.96.0.0/12")), (IpCidr::PODS, IpCidr::SERVICES));
    }

    #[test]
    fn addresses_have_positions() {
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        let range = cidr("fd00:1::/64");
        assert_eq!(range.nth(u128::from(u64::MAX)), Some(range.last()));
        assert_eq!(range.nth(1 << 64), None);
        assert_eq!(range.index_of(address("fd00:1::1:0")), Some(1 << 16));
        assert_eq!(range.index_of(address("fd00:2::")), None);
        assert!(!cidr("::/0").contains(address("1.2.3.4")) && !cidr("0.0.0.0/0").contains(address("::1")));
        assert_eq!(IpCidr::single(address("10.0.0.1")), cidr("10.0.0.1/32"));
    }

    #[test]
    fn overlap_is_given_in_positions() {
        let cases = [
            ("10.244.0.0/16", 24, "10.244.3.0/24", Some((3, 3))),
            ("10.244.0.0/16", 24, "10.244.2.0/23", Some((2, 3))),
            ("10.244.0.0/16", 24, "10.0.0.0/8", Some((0, 255))),
            ("10.244.0.0/16", 24, "10.245.0.0/24", None),
            ("10.244.0.0/16", 24, "::/0", None),
            ("fd00::/48", 64, "fd00:0:0:7::/64", Some((7, 7))),
            ("fd00::/48", 32, "fd00::/64", None),
        ];
        for (range, prefix_length, other, expected) in cases {
            assert_eq!(cidr(range).overlapped(prefix_length, cidr(other)), expected, "{range} {other}");
        }
    }

    proptest! {
        #[test]
        fn a_subnet_overlaps_only_its_own_position(address: u128, is_ipv4: bool, lengths in (0_u8..=128, 0_u8..=128), index: u64) {
            let address = if is_ipv4 { IpAddr::V4(Ipv4Addr::from(address as u32)) } else { IpAddr::V6(Ipv6Addr::from(address)) };
            let length = lengths.0 % (bits_of(address) + 1);
            let longer = lengths.1 % (bits_of(address) + 1);
            let range = IpCidr::new(address, length).unwrap();
            prop_assert!(range.contains(address) && range.nth(range.index_of(address).unwrap()) == Some(address));
            let count = range.subnets(longer);
            prop_assume!(count > 0);
            let subnet = range.subnet(longer, index % count).unwrap();
            prop_assert_eq!(range.overlapped(longer, subnet), Some((index % count, index % count)));
            prop_assert_eq!(subnet.to_string().parse::<IpCidr>().unwrap(), subnet);
        }
    }
}
