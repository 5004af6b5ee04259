//! The alternative names of a certificate, and whether they cover a host.

use std::net::IpAddr;

use crate::{
    VerifyError,
    reader::{Element, Reader, primitive},
};

/// The tags of the types of names.
pub(crate) const EMAIL: u8 = primitive(1);
pub(crate) const DNS: u8 = primitive(2);
pub(crate) const URI: u8 = primitive(6);
pub(crate) const ADDRESS: u8 = primitive(7);
const MAX_NAMES_IN_ERROR: usize = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlternativeNames {
    pub dns: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
}

impl AlternativeNames {
    /// Reads the value of the extension. Names of other types are left out.
    pub(crate) fn read(der: &[u8]) -> Option<Self> {
        let mut read = Self::default();
        for name in Reader::of_sequence(der)?.each(Reader::any)? {
            match name.tag {
                DNS => read.dns.push(ascii(name)?),
                EMAIL => read.emails.push(ascii(name)?),
                URI => read.uris.push(ascii(name).filter(|uri| is_uri(uri))?),
                ADDRESS => read.addresses.push(ip_address(name.content)?),
                _ => {}
            }
        }
        Some(read)
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// `host` is a DNS name or an IP address.
    pub fn covers(&self, host: &str) -> bool {
        match host.parse::<IpAddr>() {
            Ok(address) => self.addresses.iter().any(|own| own.to_canonical() == address.to_canonical()),
            Err(_) => self.dns.iter().any(|pattern| matches_host(pattern, host)),
        }
    }

    /// The error for a host that is not covered.
    pub(crate) fn mismatch(&self, host: &str) -> VerifyError {
        let wanted = host.to_owned();
        let is_address = host.parse::<IpAddr>().is_ok();
        let mut valid = if is_address { self.addresses.iter().map(IpAddr::to_string).collect() } else { self.dns.clone() };
        valid.truncate(MAX_NAMES_IN_ERROR);
        match valid.join(", ") {
            valid if !valid.is_empty() => VerifyError::WrongName { valid: valid.escape_debug().to_string(), wanted },
            _ if is_address => VerifyError::NoAddresses(wanted),
            _ => VerifyError::NoNames(wanted),
        }
    }
}

pub(crate) fn ascii(name: Element<'_>) -> Option<String> {
    String::from_utf8(name.content.to_vec()).ok().filter(|text| text.is_ascii())
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// A wildcard stands for the whole first label. Text that is no host name matches only itself.
pub(crate) fn matches_host(pattern: &str, host: &str) -> bool {
    let relative = host.strip_suffix('.').unwrap_or(host);
    if !is_host_name(relative) || !is_host_name(pattern.strip_prefix("*.").unwrap_or(pattern)) {
        return !relative.is_empty() && pattern.eq_ignore_ascii_case(host);
    }
    match pattern.strip_prefix("*.") {
        Some(parent) => relative.split_once('.').is_some_and(|(_, own_parent)| own_parent.eq_ignore_ascii_case(parent)),
        None => pattern.eq_ignore_ascii_case(relative),
    }
}

fn is_host_name(name: &str) -> bool {
    name.split('.').all(|label| !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_label_byte))
}

/// Whether the text is empty, or labels of any visible characters.
pub(crate) fn is_domain(name: &str) -> bool {
    name.is_empty() || name.split('.').all(|label| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// The host of a URI with its port. Empty if it has none, as a URN.
pub(crate) fn uri_host(uri: &str) -> &str {
    let after_scheme = uri.split_once(':').filter(|(scheme, _)| !scheme.contains('/')).map_or(uri, |(_, rest)| rest);
    let authority = after_scheme.strip_prefix("//").unwrap_or_default().split(['/', '?', '#']).next().unwrap_or_default();
    authority.rsplit_once('@').map_or(authority, |(_, host)| host)
}

fn is_uri(uri: &str) -> bool {
    let before_query = uri.split('?').next().unwrap_or_default();
    let before_path = uri.split(['/', '?', '#']).next().unwrap_or_default();
    let host = uri_host(uri);
    let port = match host.rsplit_once(':') {
        Some((_, port)) if !host.ends_with(']') => port,
        _ => "",
    };
    !uri.contains(|character: char| character.is_ascii_control())
        && before_path.split_once(':').is_none_or(|(scheme, _)| is_scheme(scheme))
        && before_query.split('%').skip(1).all(is_escape)
        && is_domain(host)
        && !host.contains(['\\', '^', '`', '{', '|', '}', '%'])
        && (host.starts_with('[') || !host.contains('['))
        && port.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_label_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_'
}

fn is_escape(after_percent: &str) -> bool {
    after_percent.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2
}

fn is_scheme(scheme: &str) -> bool {
    scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
}
