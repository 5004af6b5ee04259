//! Rules for IP addresses and ranges. Forms that programs read in different ways, such as leading zeros, are refused (KEP-4858).

use std::net::{IpAddr, Ipv4Addr};

use trireme_primitives::ip_cidr::IpCidr;

use super::Field;

/// Also accepts the forms that [`is_ip`] refuses as ambiguous.
pub fn parse_loosely(text: &str) -> Option<IpAddr> {
    text.parse().ok().or_else(|| {
        let parts: Vec<u8> = text.splitn(5, '.').map(decimal).collect::<Option<_>>()?;
        Some(Ipv4Addr::from(<[u8; 4]>::try_from(parts).ok()?).into())
    })
}

fn decimal(text: &str) -> Option<u8> {
    if text.starts_with('+') { None } else { text.parse().ok() }
}

fn parse_ip(text: &str) -> Result<IpAddr, &'static str> {
    match text.parse::<IpAddr>() {
        Ok(address) if address.to_canonical() != address => Err("must not be an IPv4-mapped IPv6 address"),
        Ok(address) => Ok(address),
        Err(_) if parse_loosely(text).is_some() => Err("must not have leading 0s"),
        Err(_) => Err("must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"),
    }
}

fn parse_cidr(text: &str) -> Result<IpCidr, &'static str> {
    let (address, length) = text.split_once('/').unwrap_or_default();
    let range = parse_loosely(address).and_then(|address| IpCidr::new(address, decimal(length)?));
    let range = range.ok_or("must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)")?;
    let is_length_padded = length != "0" && length.starts_with('0');
    let strict_address = if is_length_padded { None } else { address.parse::<IpAddr>().ok() };
    match strict_address {
        None => Err("must not have leading 0s in IP or prefix length"),
        Some(address) if address.to_canonical() != address => Err("must not have an IPv4-mapped IPv6 address"),
        Some(address) if address != range.first() => Err("must not have bits set beyond the prefix length"),
        Some(_) => Ok(range),
    }
}

pub fn is_ip(text: &str) -> Vec<String> {
    parse_ip(text).err().map(str::to_owned).into_iter().collect()
}

pub fn is_cidr(text: &str) -> Vec<String> {
    parse_cidr(text).err().map(str::to_owned).into_iter().collect()
}

/// Newer fields accept only one spelling of an IPv6 address.
pub fn is_canonical_ip(text: &str) -> Vec<String> {
    is_canonical(text, parse_ip(text))
}

pub fn is_canonical_cidr(text: &str) -> Vec<String> {
    is_canonical(text, parse_cidr(text))
}

fn is_canonical(text: &str, parsed: Result<impl ToString, &str>) -> Vec<String> {
    match parsed.map(|value| value.to_string()) {
        Err(why) => vec![why.to_owned()],
        Ok(canonical) if canonical != text => vec![format!("must be in canonical form ({canonical:?})")],
        Ok(_) => Vec::new(),
    }
}

/// Refuses addresses that would lead a proxy to its own machine or link.
pub fn is_endpoint_ip(text: &str) -> Vec<String> {
    let Some(address) = parse_loosely(text).map(|address| address.to_canonical()) else {
        return vec!["must be a valid IP address".to_owned()];
    };
    let (is_link_local, is_link_multicast) = match address {
        IpAddr::V4(v4) => (v4.is_link_local(), v4.octets().starts_with(&[224, 0, 0])),
        IpAddr::V6(v6) => (v6.is_unicast_link_local(), v6.segments()[0] & 0xff0f == 0xff02),
    };
    vec![match () {
        () if address.is_unspecified() => format!("may not be unspecified ({text})"),
        () if address.is_loopback() => "may not be in the loopback range (127.0.0.0/8, ::1/128)".to_owned(),
        () if is_link_local => "may not be in the link-local range (169.254.0.0/16, fe80::/10)".to_owned(),
        () if is_link_multicast => "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)".to_owned(),
        () => return Vec::new(),
    }]
}

/// Whether there are addresses or ranges of both families.
pub fn is_dual_stack<'a>(texts: impl Iterator<Item = &'a str>) -> bool {
    let mut are_ipv6 = texts.map(|text| text.contains(':'));
    are_ipv6.next().is_some_and(|first| are_ipv6.any(|other| other != first))
}

impl Field<'_> {
    /// Checks an address, and warns about an unusual spelling. Returns whether it is valid.
    pub fn ip(&self) -> bool {
        self.check_spelling("address", parse_ip(self.text()))
    }

    /// The same for a range.
    pub fn cidr(&self) {
        self.check_spelling("CIDR value", parse_cidr(self.text()));
    }

    fn check_spelling(&self, noun: &str, parsed: Result<impl ToString, &str>) -> bool {
        let text = self.text();
        match parsed.as_ref().map(ToString::to_string) {
            Err(why) => self.invalid_value(text, *why),
            Ok(usual) if usual != text => {
                self.warn(format!("IPv6 {noun} {text:?} should be in RFC 5952 canonical format ({usual:?})"))
            }
            Ok(_) => {}
        }
        parsed.is_ok()
    }
}
