//! What applies to a whole host, as it does to a `server` of nginx: TLS, client certificates, aliases and the root's redirect.
//! Only the Ingresses of the host's holder decide about that, and the oldest that has an annotation wins.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    certificates::{Certificates, served},
    entries::{entries_of, hosts_of},
    hosts::{Alias, Hosts},
    options::HostOptions,
    reader::Reader,
    settings::Settings,
    tls::ClientTls,
};
use crate::{
    plan::Plan,
    shards::{OBJECT_LIMIT_BYTES, json_bytes},
    table::{Backend, BackendTarget, Filter, Host, Item, Listener, ListenerTls, Protocol, Rule, Upstream, Wildcard, covers},
};

pub struct Servers<'a> {
    pub hosts: &'a Hosts<'a>,
    pub certificates: Certificates<'a>,
    /// The Ingresses of each host that are no canaries, the oldest first.
    readers: BTreeMap<&'a str, Vec<&'a Reader<'a>>>,
}

/// Gives `hosts` the names that the annotations add, and warns about the annotations of namespaces that do not hold a host.
pub fn add_aliases<'a>(plan: &mut Plan, readers: &[Reader<'a>], hosts: &mut Hosts<'a>) {
    let mut wanted = Vec::new();
    for reader in readers.iter().filter(|reader| reader.options.canary.is_none()) {
        let HostOptions { aliases, redirects_from_www, passes_tls, ciphers, .. } = &reader.options.host;
        let namespace = reader.namespace();
        let mut aliases = &aliases[..];
        for host in hosts_of(reader.ingress) {
            if !hosts.is_named_by(host, namespace) {
                let app_root = &reader.options.redirects.app_root;
                if !aliases.is_empty() || *redirects_from_www || *passes_tls || ciphers.is_some() || app_root.is_some() {
                    let why = "so the annotations for a whole host have no effect on it";
                    plan.warn(&reader.subject, "Conflict", format!("The host {host:?} belongs to another namespace, {why}"));
                }
                continue;
            }
            // A name can stand for only one of the hosts.
            for name in std::mem::take(&mut aliases) {
                wanted.push((reader, name.clone(), Alias { host, namespace, redirects: false }));
            }
            if *redirects_from_www && !host.is_empty() && !host.starts_with('*') {
                let other = host.strip_prefix("www.").map_or_else(|| format!("www.{host}"), str::to_owned);
                wanted.push((reader, other, Alias { host, namespace, redirects: true }));
            }
        }
    }
    for (_, name, alias) in &wanted {
        hosts.add_alias(name.clone(), alias.clone());
    }
    for (reader, name, alias) in wanted {
        if name != alias.host && hosts.aliases.get(&name).is_none_or(|winner| winner.host != alias.host) {
            plan.warn(
                &reader.subject,
                "Conflict",
                format!("The name {name:?} does not lead to {:?}: it has other rules", alias.host),
            );
        }
    }
}

impl<'a> Servers<'a> {
    /// `readers` are sorted by age.
    pub fn new(readers: &'a [Reader<'a>], hosts: &'a Hosts<'a>, certificates: Certificates<'a>) -> Servers<'a> {
        let mut by_host: BTreeMap<&str, Vec<&Reader<'_>>> = BTreeMap::new();
        for reader in readers.iter().filter(|reader| reader.options.canary.is_none()) {
            for host in hosts_of(reader.ingress) {
                by_host.entry(host).or_default().push(reader);
            }
        }
        Servers { hosts, certificates, readers: by_host }
    }

    /// The Ingresses that decide about a host.
    pub fn deciders(&self, host: &str) -> impl Iterator<Item = &'a Reader<'a>> {
        let holder = self.hosts.holder(host);
        self.readers.get(host).into_iter().flatten().copied().filter(move |reader| Some(reader.namespace()) == holder)
    }

    pub fn clients(&self, host: &str) -> Option<&'a ClientTls> {
        self.deciders(host).find_map(|reader| reader.options.host.clients.as_ref())
    }

    fn tls(&self, host: &str, of_class: &ListenerTls) -> ListenerTls {
        let mut tls = ListenerTls { clients: self.clients(host).map(|clients| clients.validation.clone()), ..of_class.clone() };
        if let Some(ciphers) = self.deciders(host).find_map(|reader| reader.options.host.ciphers.clone()) {
            tls.policy.ciphers = Some(ciphers);
            tls.policy.prefers_own_order = true;
        }
        if let Some(is_preferred) = self.deciders(host).find_map(|reader| reader.options.host.prefers_own_ciphers) {
            tls.policy.prefers_own_order = is_preferred;
        }
        tls
    }

    /// The rule for the connections of a host with `ssl-passthrough`. As in ingress-nginx, they go to the backend of the path
    /// `/`.
    fn passthrough(&self, plan: &mut Plan, host: &str) -> Option<Rule> {
        let asking = self.deciders(host).find(|reader| reader.options.host.passes_tls)?;
        let entries =
            self.deciders(host).flat_map(|reader| entries_of(reader.ingress).into_iter().map(move |entry| (reader, entry)));
        let root =
            entries.filter(|(_, entry)| entry.host == host && entry.text() == "/").min_by_key(|(_, entry)| entry.path.is_none());

        let obstacle = match &root {
            _ if host.is_empty() => "it needs a host name",
            None => "it needs the path /",
            Some(_) if self.deciders(host).any(has_protection_that_needs_http) => {
                "the gateway could not authenticate its clients"
            }
            Some((reader, entry)) => {
                self.warn_about_hidden_paths(plan, host);
                return Some(passthrough_rule(reader, reader.backend(plan, entry, &reader.options.forwarding)));
            }
        };
        let message = format!("The gateway ends TLS for the host {host:?} in spite of ssl-passthrough: {obstacle}");
        plan.warn(&asking.subject, "UnsupportedAnnotation", message);
        None
    }

    fn warn_about_hidden_paths(&self, plan: &mut Plan, host: &str) {
        for reader in self.readers.get(host).into_iter().flatten() {
            for entry in entries_of(reader.ingress).iter().filter(|entry| entry.host == host && entry.text() != "/") {
                let why = "ssl-passthrough sends all TLS connections of the host to the backend of the path /";
                plan.warn(&reader.subject, "Conflict", format!("{} gets no HTTPS requests: {why}", entry.describe()));
            }
        }
    }

    /// Adds the listeners of port 443. `template` is the one for all names.
    pub fn add_listeners(&self, plan: &mut Plan, template: &Listener, settings: &Settings<'_>) {
        let passthrough: BTreeMap<&str, Rule> =
            self.readers.keys().filter_map(|host| Some((*host, self.passthrough(plan, host)?))).collect();
        let mut special: Vec<&str> = self.readers.keys().copied().collect();
        special.retain(|host| passthrough.contains_key(host) || self.tls(host, &settings.tls) != settings.tls);
        let aliases = self.hosts.aliases.iter().filter(|(_, alias)| special.contains(&alias.host));
        special.extend(aliases.map(|(name, _)| name.as_str()).collect::<Vec<_>>());
        let wildcards: Vec<&str> = special.iter().copied().filter(|host| host.is_empty() || host.starts_with('*')).collect();
        // A name needs a listener of its own if it would otherwise get the settings of a wildcard.
        let all = self.hosts.all().map(|(host, _)| host).chain(self.hosts.aliases.keys().map(String::as_str));
        let below_wildcards = all.filter(|name| wildcards.iter().any(|wildcard| covers(wildcard, name)));
        let chosen = self.certificates.choose(plan, |name| passthrough.contains_key(name));
        let names: BTreeSet<&str> =
            chosen.keys().copied().chain([""]).chain(special.iter().copied()).chain(below_wildcards).collect();
        for name in names {
            let redirects = self.hosts.aliases.get(name).is_some_and(|alias| alias.redirects);
            let host = if redirects { None } else { self.hosts.closest(name) };
            let mut listener = Listener {
                hostname: name.to_owned(),
                certificates: served(&chosen, name).and_then(|offer| offer.certificate.clone()).into_iter().collect(),
                holder: chosen.get(name).map(|offer| offer.namespace.to_owned()),
                tls: host.map_or_else(|| settings.tls.clone(), |host| self.tls(host, &settings.tls)),
                ..template.clone()
            };
            if let Some(rule) = host.and_then(|host| passthrough.get(host)) {
                listener.protocol = Protocol::TlsPassthrough;
                listener.routes = format!("{}/passthrough", template.routes);
                plan.items.push(Item::Host(Host {
                    routes: listener.routes.clone(),
                    hostname: name.to_owned(),
                    wildcard: Wildcard::OneLabel,
                    rules: vec![rule.clone()],
                    holder: self.hosts.holder(name).map(str::to_owned),
                }));
            }
            plan.items.push(Item::Listener(Box::new(listener)));
        }
    }

    /// The hosts for the aliases of `host`.
    pub fn alias_hosts(&self, plan: &mut Plan, host: &Host, settings: &Settings<'_>) -> Vec<Host> {
        let Some(decider) = self.deciders(&host.hostname).next() else { return Vec::new() };
        let names = self.hosts.aliases_of(&host.hostname, decider.namespace());
        if !names.is_empty() && json_bytes(host).saturating_mul(names.len()) > OBJECT_LIMIT_BYTES {
            let why = format!("its rules, repeated for each of them, have more than {OBJECT_LIMIT_BYTES} bytes");
            plan.warn(&decider.subject, "TooLarge", format!("The aliases of {} are not served: {why}", host.hostname));
            return Vec::new();
        }
        let redirect = Filter::RedirectTo {
            url: format!("$pass_access_scheme://{}$pass_port_suffix$request_uri", host.hostname),
            code: settings.handling.https_redirect_code.unwrap_or(308),
            keeps_query: false,
        };
        let alias_hosts = names.into_iter().map(|name| {
            let redirects = self.hosts.aliases[name].redirects;
            let rules = if redirects { vec![decider.rule_with(vec![redirect.clone()])] } else { host.rules.clone() };
            Host {
                routes: host.routes.clone(),
                hostname: name.to_owned(),
                wildcard: host.wildcard,
                rules,
                holder: host.holder.clone(),
            }
        });
        alias_hosts.collect()
    }
}

/// Whether the Ingress asks for a protection that the gateway cannot apply to a connection that it passes through.
fn has_protection_that_needs_http(reader: &Reader<'_>) -> bool {
    let options = &reader.options;
    options.is_closed || options.closes_hosts || options.host.clients.is_some() || !options.access.authentication.is_empty()
}

/// Unlike ingress-nginx, the gateway applies the source ranges to these connections.
fn passthrough_rule(reader: &Reader<'_>, mut backend: Backend) -> Rule {
    if let BackendTarget::Upstream(upstream) = &backend.target {
        backend = Backend::new(BackendTarget::Upstream(Upstream { tls: None, is_http2: false, ..upstream.clone() }));
    }
    let mut sources = reader.rule_with(reader.options.access.sources.clone()).filters;
    sources.retain(|filter| matches!(filter, Filter::AllowSources(_) | Filter::DenySources(_)));
    // In this form, older nodes refuse the connections instead of ignoring the ranges.
    let filters = if sources.is_empty() { sources } else { vec![Filter::AnyOf(vec![sources])] };
    Rule { source: reader.subject.source(), filters, backends: vec![backend], ..Rule::default() }
}
