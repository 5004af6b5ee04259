//! The names of a cluster's domain.

use hickory_proto::{
    ProtoError,
    rr::{Name, RData, Record, rdata::SOA},
};

/// The time to live of most records, in seconds. Kubernetes configures CoreDNS with the same value.
pub const TTL: u32 = 30;

/// The domain of a cluster, such as `cluster.local`.
pub struct Domain {
    /// In lower case, without a dot at the end.
    text: String,
    name: Name,
    pub name_server: Name,
    contact: Name,
}

impl Domain {
    /// # Errors
    /// If the text is no domain name.
    pub fn new(domain: &str) -> Result<Domain, ProtoError> {
        let text = domain.trim_end_matches('.').to_ascii_lowercase();
        Ok(Domain {
            name: Name::from_ascii(format!("{text}."))?,
            name_server: Name::from_ascii(format!("ns.dns.{text}."))?,
            contact: Name::from_ascii(format!("hostmaster.{text}."))?,
            text,
        })
    }

    /// The part of a name (in [`lower_case`]) before this domain. `None` if the name is outside of the domain.
    pub fn relative<'a>(&self, name: &'a str) -> Option<&'a str> {
        let rest = name.strip_suffix(&self.text)?;
        if rest.is_empty() { Some(rest) } else { rest.strip_suffix('.') }
    }

    /// The full name of a Service (`name.namespace`), or of one of its endpoints (`endpoint.name.namespace`). `None` if it would
    /// be too long.
    pub fn service_name(&self, relative: &str) -> Option<Name> {
        Name::from_ascii(format!("{relative}.svc.{}.", self.text)).ok()
    }

    /// The record that says how long clients may remember that something does not exist.
    pub fn authority(&self, serial: u32) -> Record {
        let refresh = 7200;
        let retry = 1800;
        let expire = 86_400;
        let data = SOA::new(self.name_server.clone(), self.contact.clone(), serial, refresh, retry, expire, TTL);
        Record::from_rdata(self.name.clone(), TTL, RData::SOA(data))
    }
}

/// The labels of a name in lower case, joined by dots. A label may contain any byte: those that are in no name of Kubernetes
/// become `*`, so that a dot always separates labels.
pub fn lower_case(name: &Name) -> String {
    let mut text = String::with_capacity(name.len());
    for (position, label) in name.iter().enumerate() {
        if position > 0 {
            text.push('.');
        }
        text.extend(label.iter().map(|byte| if is_label_byte(*byte) { char::from(byte.to_ascii_lowercase()) } else { '*' }));
    }
    text
}

fn is_label_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_compared_label_by_label() {
        let domain = Domain::new("Cluster.Local.").unwrap();
        for (labels, expected) in [
            (&["WEB", "default", "svc", "cluster", "local"][..], Some("web.default.svc")),
            (&["cluster", "local"], Some("")),
            (&["mycluster", "local"], None),
            (&["web.default", "svc", "cluster", "local"], Some("web*default.svc")),
            (&["example", "com"], None),
            (&[], None),
        ] {
            let name = Name::from_labels(labels.iter().map(|label| label.as_bytes())).unwrap();
            assert_eq!(domain.relative(&lower_case(&name)), expected, "{name}");
        }
    }
}
