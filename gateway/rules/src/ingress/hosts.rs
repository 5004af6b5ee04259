//! Which namespace holds each host of one front. Several namespaces may have paths on a host, but only its holder decides about
//! its certificate and about the requests that match none of its paths.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::Ingress;
use trireme_controlloop::meta::namespace;

use super::entries::{PathEntry, hosts_of};
use crate::claims::Claims;

pub struct Hosts<'a> {
    claims: &'a Claims,
    routes: &'a str,
    /// The namespaces that have a rule for each host, with the holder first.
    namespaces: BTreeMap<&'a str, Vec<&'a str>>,
    /// The names that annotations add. No rule has them.
    pub aliases: BTreeMap<String, Alias<'a>>,
}

#[derive(Clone)]
pub struct Alias<'a> {
    pub host: &'a str,
    pub namespace: &'a str,
    /// Otherwise it has the routes of the host.
    pub redirects: bool,
}

impl<'a> Hosts<'a> {
    /// `ingresses` are sorted by age. A host stays with its holder, or else goes to a namespace that already serves it, or else
    /// to the oldest Ingress.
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
        Hosts { claims, routes, namespaces, aliases: BTreeMap::new() }
    }

    /// As in ingress-nginx, a rule for the name wins. Of two aliases, the present holder's wins, or else the first.
    pub fn add_alias(&mut self, name: String, alias: Alias<'a>) {
        let holder = self.claims.on_host(self.routes, &name).and_then(|stored| stored.holder.as_deref());
        let may_take_name = match self.aliases.get(&name) {
            Some(known) => holder == Some(alias.namespace) && holder != Some(known.namespace),
            None => true,
        };
        if !self.namespaces.contains_key(name.as_str()) && may_take_name {
            self.aliases.insert(name, alias);
        }
    }

    /// The host of the rules that get a request for this name first.
    pub fn closest(&self, name: &str) -> Option<&'a str> {
        self.exact_host(name).or_else(|| self.exact_host(&wildcard_for(name)?)).or_else(|| self.exact_host(""))
    }

    /// The host of a rule with exactly this name, or the host that has such an alias.
    fn exact_host(&self, name: &str) -> Option<&'a str> {
        let of_rule = self.namespaces.get_key_value(name).map(|(host, _)| *host);
        of_rule.or_else(|| self.aliases.get(name).map(|alias| alias.host))
    }

    pub fn aliases_of(&self, host: &str, namespace: &str) -> Vec<&str> {
        let own = self.aliases.iter().filter(|(_, alias)| alias.host == host && alias.namespace == namespace);
        own.map(|(name, _)| name.as_str()).collect()
    }

    /// Whether the namespace holds a host with exactly this name.
    pub fn is_named_by(&self, name: &str, namespace: &str) -> bool {
        self.namespaces.get(name).is_some_and(|namespaces| namespaces[0] == namespace)
    }

    /// The hosts of all rules, each with its holder.
    pub fn all(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.namespaces.iter().map(|(host, namespaces)| (*host, namespaces[0]))
    }

    /// The holder of the rules for this name, or else of those with a wildcard for it.
    pub fn holder(&self, name: &str) -> Option<&'a str> {
        self.exact_holder(name).or_else(|| self.exact_holder(&wildcard_for(name)?))
    }

    fn exact_holder(&self, name: &str) -> Option<&'a str> {
        let of_rule = self.namespaces.get(name).map(|namespaces| namespaces[0]);
        of_rule.or_else(|| self.aliases.get(name).map(|alias| alias.namespace))
    }

    pub fn has_rule(&self, host: &str, namespace: &str) -> bool {
        self.namespaces.get(host).is_some_and(|namespaces| namespaces.contains(&namespace))
    }

    /// Whether the stored table gives the entry's requests to this namespace.
    pub fn holds_path(&self, entry: &PathEntry<'_>, namespace: &str) -> bool {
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
