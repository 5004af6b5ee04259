//! The names that a CA may sign for (RFC 5280, 4.2.1.10). Only alternative names are constrained, not the subject.

use std::net::IpAddr;

use crate::{
    AlternativeNames, VerifyError,
    names::{ADDRESS, DNS, EMAIL, URI, ascii, is_domain, uri_host},
    reader::{Reader, SEQUENCE, constructed},
};

#[derive(Clone, Debug)]
pub struct NameConstraints {
    permitted: Subtrees,
    excluded: Subtrees,
}

#[derive(Clone, Debug, Default)]
struct Subtrees {
    dns: Vec<String>,
    /// An address and a mask, one after the other.
    ranges: Vec<Vec<u8>>,
    emails: Vec<String>,
    uri_hosts: Vec<String>,
    has_other_types: bool,
}

impl Subtrees {
    fn read(subtrees: Reader<'_>) -> Option<Self> {
        let mut read = Self::default();
        for name in subtrees.each(|subtrees| subtrees.enter(SEQUENCE)?.any())? {
            match name.tag {
                DNS => read.dns.push(ascii(name).filter(|domain| is_constraint(domain))?),
                URI => read.uri_hosts.push(ascii(name).filter(|host| is_constraint(host) && host.parse::<IpAddr>().is_err())?),
                EMAIL => read.emails.push(ascii(name).filter(|email| is_email_constraint(email))?),
                ADDRESS if is_range(name.content) => read.ranges.push(name.content.to_vec()),
                ADDRESS => return None,
                _ => read.has_other_types = true,
            }
        }
        Some(read)
    }
}

impl NameConstraints {
    /// Reads the value of the extension.
    pub fn read(der: &[u8]) -> Option<Self> {
        let mut lists = Reader::of_sequence(der)?;
        let permitted = lists.enter_optional(constructed(0))?;
        let excluded = lists.enter_optional(constructed(1))?;
        if !lists.is_empty() || (permitted.is_empty() && excluded.is_empty()) {
            return None;
        }
        Some(Self { permitted: Subtrees::read(permitted)?, excluded: Subtrees::read(excluded)? })
    }

    /// Whether it constrains a type of name that [`Self::check`] does not look at.
    pub fn has_other_types(&self) -> bool {
        self.permitted.has_other_types || self.excluded.has_other_types
    }

    pub fn check(&self, names: &AlternativeNames) -> Result<(), VerifyError> {
        let Self { permitted, excluded } = self;
        let forbidden = |name: &dyn ToString| Err(VerifyError::ForbiddenName(name.to_string().escape_debug().to_string()));
        for address in &names.addresses {
            if !allows(&permitted.ranges, &excluded.ranges, |range| is_in_range(*address, range)) {
                return forbidden(address);
            }
        }
        for name in &names.dns {
            if !allows_domain(&permitted.dns, &excluded.dns, name) {
                return forbidden(name);
            }
        }
        for uri in &names.uris {
            let host = uri_host(uri).split(':').next().unwrap_or_default();
            let is_name = !host.is_empty() && !host.starts_with('[') && host.parse::<IpAddr>().is_err();
            if !is_name || !allows_domain(&permitted.uri_hosts, &excluded.uri_hosts, host) {
                return forbidden(uri);
            }
        }
        for email in &names.emails {
            let Some((local, domain)) = mailbox(email) else { return forbidden(email) };
            let matches = |constraint: &String| match mailbox(constraint) {
                Some((own_local, own_domain)) => own_local == local && own_domain.eq_ignore_ascii_case(domain),
                None => is_in_domain(domain, constraint),
            };
            if !allows(&permitted.emails, &excluded.emails, matches) {
                return forbidden(email);
            }
        }
        Ok(())
    }
}

fn allows<T>(permitted: &[T], excluded: &[T], matches: impl Fn(&T) -> bool) -> bool {
    (permitted.is_empty() || permitted.iter().any(&matches)) && !excluded.iter().any(matches)
}

fn allows_domain(permitted: &[String], excluded: &[String], name: &str) -> bool {
    let covers_excluded_host =
        name.starts_with('*') && name.contains('.') && excluded.iter().any(|host| parent_domain(host) == parent_domain(name));
    is_domain(name) && !covers_excluded_host && allows(permitted, excluded, |domain| is_in_domain(name, domain))
}

/// A domain with a dot in front stands for its subdomains only, and an empty one for all names.
fn is_in_domain(name: &str, domain: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let Some(front) = name.strip_suffix(&domain.to_ascii_lowercase()) else { return false };
    domain.is_empty() || domain.starts_with('.') || front.is_empty() || front.ends_with('.')
}

fn is_range(range: &[u8]) -> bool {
    let mask = &range[range.len() / 2..];
    let mut bits = mask.iter().flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1));
    matches!(range.len(), 8 | 32) && bits.by_ref().skip_while(|bit| *bit == 1).all(|bit| bit == 0)
}

fn is_in_range(address: IpAddr, range: &[u8]) -> bool {
    let octets = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let (network, mask) = range.split_at(range.len() / 2);
    octets.len() == network.len() && (0..octets.len()).all(|at| octets[at] & mask[at] == network[at] & mask[at])
}

/// The local part and the domain. Quoted local parts are not supported.
fn mailbox(email: &str) -> Option<(&str, &str)> {
    let (local, domain) = email.split_once('@')?;
    let is_local_part = local.split('.').all(|atom| !atom.is_empty() && atom.bytes().all(is_atom_byte));
    (is_local_part && is_domain(domain)).then_some((local, domain))
}

fn is_constraint(domain: &str) -> bool {
    domain != "." && is_domain(domain.strip_prefix('.').unwrap_or(domain))
}

fn is_email_constraint(email: &str) -> bool {
    if email.contains('@') { mailbox(email).is_some() } else { is_constraint(email) }
}

fn parent_domain(name: &str) -> Option<String> {
    name.split_once('.').map(|(_, parent)| parent.to_ascii_lowercase())
}

fn is_atom_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~".contains(&byte)
}
