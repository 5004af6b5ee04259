//! The settings of the cluster's DNS: annotations of the Service `kube-system/kube-dns`. The API server checks them, and the nodes
//! follow them.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use serde::{Deserialize, Serialize};

use crate::names::is_dns1123_subdomain;

pub const SERVICE_NAMESPACE: &str = "kube-system";
pub const SERVICE_NAME: &str = "kube-dns";

const FORWARD: &str = "trireme.io/dns-forward";
const HOSTS: &str = "trireme.io/dns-hosts";
const REWRITE: &str = "trireme.io/dns-rewrite";
const PORT: u16 = 53;
/// Each domain has its own cache on every node.
const MAX_FORWARDED_DOMAINS: usize = 100;

/// Names are in lower case, without a dot at the end. Those in `hosts` and `rewrites` may start with `*.`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DnsSettings {
    /// The servers for each domain. The root domain is empty.
    pub forward: BTreeMap<String, Vec<SocketAddr>>,
    pub hosts: BTreeMap<String, Vec<IpAddr>>,
    pub rewrites: BTreeMap<String, String>,
}

/// An invalid line of an annotation.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidLine {
    pub annotation: &'static str,
    pub line: String,
    pub why: String,
}

type LineReader = fn(&mut DnsSettings, &str, &[&str]) -> Result<(), String>;

impl DnsSettings {
    /// Leaves out the invalid lines.
    pub fn parse<'a>(annotation: impl Fn(&str) -> Option<&'a str>) -> (DnsSettings, Vec<InvalidLine>) {
        let readers: [(&str, LineReader); 3] =
            [(FORWARD, Self::add_servers), (HOSTS, Self::add_host), (REWRITE, Self::add_rewrite)];
        let mut settings = DnsSettings::default();
        let mut invalid = Vec::new();
        for (key, read) in readers {
            for line in annotation(key).unwrap_or_default().trim_start_matches('\u{feff}').lines() {
                let words: Vec<&str> = line.split('#').next().unwrap_or_default().split_whitespace().collect();
                if let Some(Err(why)) = words.split_first().map(|(first, rest)| read(&mut settings, first, rest)) {
                    invalid.push(InvalidLine { annotation: key, line: line.to_owned(), why });
                }
            }
        }
        (settings, invalid)
    }

    fn add_servers(&mut self, domain: &str, servers: &[&str]) -> Result<(), String> {
        let servers: Option<Vec<SocketAddr>> = servers.iter().map(|text| server_address(text)).collect();
        let servers = servers.filter(|it| !it.is_empty()).ok_or("write a domain, and then the IP addresses of its servers")?;
        if self.forward.len() == MAX_FORWARDED_DOMAINS {
            return Err(format!("at most {MAX_FORWARDED_DOMAINS} domains can have servers of their own"));
        }
        self.forward.entry(if domain == "." { String::new() } else { domain_name(domain)? }).or_default().extend(servers);
        Ok(())
    }

    fn add_host(&mut self, address: &str, names: &[&str]) -> Result<(), String> {
        let address: IpAddr = match address.parse() {
            Ok(address) if !names.is_empty() => address,
            _ => return Err("write an IP address, and then its names".to_owned()),
        };
        for name in names.iter().map(|name| pattern(name)).collect::<Result<Vec<_>, _>>()? {
            let addresses = self.hosts.entry(name).or_default();
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        Ok(())
    }

    fn add_rewrite(&mut self, from: &str, rest: &[&str]) -> Result<(), String> {
        let [to] = rest else { return Err("write a name, and then the name that it stands for".to_owned()) };
        let from = pattern(from)?;
        let to = pattern(to)?;
        if to.starts_with('*') && !from.starts_with('*') {
            return Err("the second name can have a wildcard only if the first has one".to_owned());
        }
        if self.rewrites.contains_key(&from) || self.hosts.contains_key(&from) {
            return Err(format!("{from} already has a rewrite or an address"));
        }
        self.rewrites.insert(from, to);
        Ok(())
    }

    /// The most specific entry for a name, which must be in lower case.
    pub fn find(&self, name: &str) -> Option<Override<'_>> {
        if self.hosts.is_empty() && self.rewrites.is_empty() {
            return None;
        }
        let wildcards = name.match_indices('.').map(|(dot, _)| (&name[..dot], format!("*{}", &name[dot..])));
        std::iter::once(("", name.to_owned())).chain(wildcards).find_map(|(matched, key)| match self.hosts.get(&key) {
            Some(addresses) => Some(Override::Addresses(addresses)),
            None => Some(Override::Alias(self.rewrites.get(&key)?.replacen('*', matched, 1))),
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Override<'a> {
    Addresses(&'a [IpAddr]),
    Alias(String),
}

/// # Errors
/// If the text is no DNS name.
pub fn domain_name(text: &str) -> Result<String, String> {
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    // Names outside of Kubernetes may have underscores.
    let is_valid = is_dns1123_subdomain(&name.replace('_', "a")).is_empty() && name.split('.').all(|label| label.len() < 64);
    if is_valid { Ok(name) } else { Err(format!("{text:?} is not a DNS name")) }
}

fn pattern(text: &str) -> Result<String, String> {
    text.strip_prefix("*.").map_or_else(|| domain_name(text), |domain| Ok(format!("*.{}", domain_name(domain)?)))
}

fn server_address(text: &str) -> Option<SocketAddr> {
    text.parse().ok().or_else(|| Some(SocketAddr::new(text.parse().ok()?, PORT)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_lines_are_reported_and_the_others_count() {
        let (settings, invalid) = DnsSettings::parse(|key| {
            Some(match key {
                FORWARD => "Corp.Example. 192.0.2.53 [2001:db8::1]:5353\r\n. 192.0.2.54\nconsul dns.example\nconsul",
                HOSTS => "\u{feff}# printers\n192.0.2.7\tnas *.nas # two names\nnas 192.0.2.7\n192.0.2.8 a..b",
                _ => "*.old *.new\na *.b\nnas other\na b c",
            })
        });
        let lines: Vec<&str> = invalid.iter().map(|invalid| invalid.line.as_str()).collect();
        assert_eq!(lines, ["consul dns.example", "consul", "nas 192.0.2.7", "192.0.2.8 a..b", "a *.b", "nas other", "a b c"]);
        assert_eq!(
            format!("{:?}", settings.forward),
            r#"{"": [192.0.2.54:53], "corp.example": [192.0.2.53:53, [2001:db8::1]:5353]}"#
        );
        assert_eq!(settings.find("a.b.nas"), Some(Override::Addresses(&["192.0.2.7".parse().unwrap()])));
        assert_eq!(settings.find("a.b.old"), Some(Override::Alias("a.b.new".to_owned())));
        assert_eq!(settings.find("old"), None);
    }
}
