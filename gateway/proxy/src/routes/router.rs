//! Finds the listener and the rule for a port, a host name and a request.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use http::request::Parts;
use tokio::time::Instant;
use trireme_gateway_rules::table::{Item, Source, Wildcard};

use super::{
    host::Host,
    listener::{Listener, Listeners},
    rule::{Rule, Shared},
    sources::{Metrics, SourceState},
};
use crate::{messages::Update, upstream::Pools};

/// Values by host name.
struct ByName<T> {
    /// The empty name stands for all.
    exact: HashMap<Arc<str>, T>,
    /// By what follows the `*`.
    wildcards: HashMap<Arc<str>, T>,
}

impl<T> Default for ByName<T> {
    fn default() -> Self {
        ByName { exact: HashMap::new(), wildcards: HashMap::new() }
    }
}

impl<T> ByName<T> {
    fn insert(&mut self, name: &Arc<str>, value: T) {
        match name.strip_prefix('*') {
            Some(suffix) => self.wildcards.insert(suffix.into(), value),
            None => self.exact.insert(name.clone(), value),
        };
    }

    /// The most specific first, each with the number of labels that a wildcard stands for.
    fn matching<'a>(&'a self, name: &str) -> impl Iterator<Item = (&'a T, usize)> {
        // Without wildcards, the name need not be searched for dots.
        let searched = if self.wildcards.is_empty() { "" } else { name };
        let suffixes = searched.match_indices('.').map(|(dot, _)| &name[dot..]);
        let wildcards = suffixes.zip(1..).filter_map(|(suffix, labels)| Some((self.wildcards.get(suffix)?, labels)));
        let by_name = |name| self.exact.get(name).map(|value| (value, 0));
        by_name(name).into_iter().chain(wildcards).chain(std::iter::once("").filter_map(by_name))
    }
}

/// One version of the table. It never changes.
#[derive(Default)]
pub struct Router {
    /// By the internal port.
    listeners: HashMap<u16, ByName<Arc<Listener>>>,
    hosts: HashMap<Arc<str>, ByName<Arc<Host>>>,
    /// One listener of each internal port. The others have the same port, and start their connections in the same way.
    pub ports: BTreeMap<u16, Arc<Listener>>,
}

impl Router {
    pub fn listener(&self, internal_port: u16, hostname: &str) -> Option<&Arc<Listener>> {
        self.listeners.get(&internal_port)?.matching(hostname).next().map(|(listener, _)| listener)
    }

    /// One listener of another port of the same front.
    pub fn sibling_port(&self, of: &Listener, public: u16) -> Option<&Arc<Listener>> {
        self.ports.values().find(|other| other.port.public == public && other.port.front == of.port.front)
    }

    pub fn rule(&self, listener: &Listener, hostname: &str, request: &Parts, path_key: &str) -> Option<&Rule> {
        let of_listener = self.rule_in(&listener.routes, hostname, request, path_key);
        of_listener.or_else(|| self.rule_in(listener.port.default_routes.as_ref()?, hostname, request, path_key))
    }

    /// A request for the host of one namespace, with its cookies, goes to no wildcard or default of another namespace.
    fn rule_in(&self, routes: &str, hostname: &str, request: &Parts, path_key: &str) -> Option<&Rule> {
        let mut hosts = self.hosts(routes, hostname);
        let closest = hosts.next()?;
        let holder = closest.holder.as_deref();
        closest.find(request, path_key, None).or_else(|| hosts.find_map(|host| host.find(request, path_key, holder)))
    }

    /// The rule for a connection that is passed on as it is.
    pub fn stream_rule(&self, listener: &Listener, hostname: &str) -> Option<&Rule> {
        self.hosts(&listener.routes, hostname).find_map(Host::first_rule)
    }

    fn hosts<'a>(&'a self, routes: &str, hostname: &str) -> impl Iterator<Item = &'a Host> {
        let matching = self.hosts.get(routes).into_iter().flat_map(move |hosts| hosts.matching(hostname));
        matching.filter(|(host, labels)| *labels <= 1 || host.wildcard == Wildcard::Labels).map(|(host, _)| &**host)
    }
}

/// An item with its host name.
enum CompiledItem {
    Listener(Arc<str>, Arc<Listener>),
    Host { routes: Arc<str>, name: Arc<str>, host: Arc<Host> },
}

/// Builds routers. Only the shards that have changed are compiled again.
#[derive(Default)]
pub struct Tables {
    shards: BTreeMap<String, Vec<CompiledItem>>,
    shared: Shared,
    listeners: Listeners,
}

impl Tables {
    pub fn metrics(&self) -> Arc<Metrics> {
        self.shared.metrics.clone()
    }

    /// For requests without a route.
    pub fn unrouted(&mut self) -> Arc<SourceState> {
        self.shared.source(&Source::default())
    }

    /// Returns a new router if the table has changed.
    pub fn update(&mut self, update: Update) -> Option<Router> {
        let pools: &mut Pools = &mut self.shared.pools;
        pools.set_machine(update.settings.sources, update.protected);
        for (service, backends) in update.backends {
            pools.set_backends(service, backends);
        }
        if update.shards.is_empty() {
            return None;
        }
        // The old entries keep their pools and metrics alive for the new ones.
        let mut replaced = Vec::new();
        for (name, items) in update.shards {
            replaced.extend(self.shards.remove(&name));
            if let Some(items) = items {
                let entries = items.iter().map(|item| self.entry(item)).collect();
                self.shards.insert(name, entries);
            }
        }
        Some(self.router())
    }

    pub fn clean_up(&mut self) {
        self.shared.pools.clean_up();
        self.listeners.clean_up();
        self.shared.handlings.clean_up(|_| ());
        let now = Instant::now();
        self.shared.sources.clean_up(|state| state.clients.forget_idle(now));
    }

    fn entry(&mut self, item: &Item) -> CompiledItem {
        let name = item.hostname().into();
        match item {
            Item::Host(host) => CompiledItem::Host {
                routes: host.routes.as_str().into(),
                name,
                host: Arc::new(Host::new(host, &mut self.shared)),
            },
            Item::Listener(listener) => CompiledItem::Listener(name, Arc::new(self.listeners.compile(listener))),
        }
    }

    fn router(&self) -> Router {
        let mut router = Router::default();
        for entry in self.shards.values().flatten() {
            match entry {
                CompiledItem::Listener(name, listener) => {
                    router.ports.insert(listener.port.internal, listener.clone());
                    router.listeners.entry(listener.port.internal).or_default().insert(name, listener.clone());
                }
                CompiledItem::Host { routes, name, host } => {
                    router.hosts.entry(routes.clone()).or_default().insert(name, host.clone())
                }
            }
        }
        router
    }
}
