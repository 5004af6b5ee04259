//! Which namespace holds each host of one front. Several namespaces may have paths on a host, but only its holder decides about its
//! certificate and about the requests that match none of its paths.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::Ingress;
use trireme_controlloop::meta::namespace;

use super::entries::{Entry, hosts_of};
use crate::claims::Claims;

pub struct Hosts<'a> {
    claims: &'a Claims,
    routes: &'a str,
    /// The namespaces that have a rule for each host, with the holder first.
    namespaces: BTreeMap<&'a str, Vec<&'a str>>,
}

impl<'a> Hosts<'a> {
    /// `ingresses` are sorted by age. A host stays with its holder, or else goes to a namespace that already serves it, or else to the
    /// oldest Ingress.
    pub fn new(ingresses: &[&'a Ingress], claims: &'a Claims, routes: &'a str) -> Hosts<'a> {
        let mut namespaces: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for ingress in ingresses {
            for host in hosts_of(ingress) {
                namespaces.entry(host).or_default().push(namespace(&ingress.metadata));
            }
        }
        for (host, candidates) in &mut namespaces {
            let Some(stored) = claims.on_host(routes, host) else { continue };
            candidates.sort_by_key(|candidate| {
                let is_holder = stored.holder.as_deref() == Some(*candidate);
                (!is_holder, !stored.paths_by_namespace.contains_key(*candidate))
            });
        }
        Hosts { claims, routes, namespaces }
    }

    /// The hosts of all rules, each with its holder.
    pub fn all(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.namespaces.iter().map(|(host, namespaces)| (*host, namespaces[0]))
    }

    /// The holder of the rules for this name, or else of those with a wildcard for it.
    pub fn holder(&self, name: &str) -> Option<&'a str> {
        let namespaces = self.namespaces.get(name).or_else(|| self.namespaces.get(wildcard_for(name)?.as_str()));
        namespaces.map(|namespaces| namespaces[0])
    }

    pub fn has_rule(&self, host: &str, namespace: &str) -> bool {
        self.namespaces.get(host).is_some_and(|namespaces| namespaces.contains(&namespace))
    }

    /// Whether the stored table gives the entry's requests to this namespace.
    pub fn holds_path(&self, entry: &Entry<'_>, namespace: &str) -> bool {
        let paths = self.claims.on_host(self.routes, entry.host).and_then(|stored| stored.paths_by_namespace.get(namespace));
        paths.is_some_and(|paths| entry.possible_matches().iter().any(|path| paths.contains(path)))
    }

    /// The namespace whose certificate the stored table has for this name.
    pub fn certificate_holder(&self, name: &str) -> Option<&'a str> {
        self.claims.certificate_holder(self.routes, name)
    }
}

/// `*.example.com` for `shop.example.com`.
pub fn wildcard_for(name: &str) -> Option<String> {
    name.split_once('.').map(|(_, parent)| format!("*.{parent}"))
}
