//! What the stored table has given to whom. The next table leaves each port, host, path and certificate with its present holder,
//! so an edit of an older object takes nothing away. The table is the only record, which makes it the same for every leader.

use std::collections::{HashMap, HashSet};

use crate::table::{Item, PathMatch, Port, Wildcard};

/// The name of a set of routes, and a host name.
type HostKey = (String, String);

#[derive(Default)]
pub struct Claims {
    pub(crate) ports: Vec<Port>,
    hosts: HashMap<HostKey, HostClaims>,
    certificate_holders: HashMap<HostKey, String>,
}

/// The claims on one host of Ingresses.
pub(crate) struct HostClaims {
    pub holder: Option<String>,
    pub paths_by_namespace: HashMap<String, HashSet<PathMatch>>,
}

impl Claims {
    pub fn of(stored: impl IntoIterator<Item = Item>) -> Claims {
        let mut claims = Claims::default();
        for item in stored {
            match item {
                Item::Listener(listener) => {
                    claims.ports.push(listener.port);
                    if let Some(holder) = listener.holder {
                        claims.certificate_holders.insert((listener.routes, listener.hostname), holder);
                    }
                }
                Item::Host(host) if host.wildcard == Wildcard::OneLabel => {
                    let mut paths_by_namespace: HashMap<String, HashSet<PathMatch>> = HashMap::new();
                    // A rule without a backend only keeps requests away from open routes.
                    for rule in host.rules.into_iter().filter(|rule| !rule.backends.is_empty()) {
                        paths_by_namespace.entry(rule.source.namespace).or_default().insert(rule.matches.path);
                    }
                    claims.hosts.insert((host.routes, host.hostname), HostClaims { holder: host.holder, paths_by_namespace });
                }
                // The Gateway API prescribes that the oldest route wins.
                Item::Host(_) => {}
            }
        }
        claims
    }

    pub(crate) fn on_host(&self, routes: &str, hostname: &str) -> Option<&HostClaims> {
        self.hosts.get(&(routes.to_owned(), hostname.to_owned()))
    }

    pub(crate) fn certificate_holder(&self, routes: &str, hostname: &str) -> Option<&str> {
        self.certificate_holders.get(&(routes.to_owned(), hostname.to_owned())).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_without_holders_keeps_its_ports_and_paths() {
        let stored: Vec<Item> = serde_json::from_str(include_str!("../tests/table-without-holders.json")).unwrap();
        let claims = Claims::of(stored);
        assert_eq!(claims.ports.iter().map(|port| port.public).collect::<HashSet<_>>(), HashSet::from([80, 443]));
        let host = claims.on_host("kube-system/ingress-trireme", "shop.test").unwrap();
        assert_eq!(host.holder, None);
        assert_eq!(host.paths_by_namespace["default"], HashSet::from([PathMatch::Prefix("/api".to_owned())]));
    }
}
