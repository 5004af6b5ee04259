//! The endpoints of each backend, and the choice among them.

use std::{
    cmp::Reverse,
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;
use tokio::{
    net::lookup_host,
    time::{Instant, timeout},
};
use trireme_gateway_rules::table::{ServicePort, Upstream};
use trireme_network::services::Backends;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{
    endpoint::{Dialer, Endpoint, Machine},
    guard::Guard,
    tls::Connector,
};
use crate::messages::Protected;

const BUFFER_BYTES: u32 = 64 * 1024;
/// How long the addresses of an external name are used, as in ingress-nginx, and how long a failure to find them is.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);
const LOOKUP_RETRY_DELAY: Duration = Duration::from_secs(2);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// How the endpoint for one request is chosen.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum EndpointChoice {
    #[default]
    RoundRobin,
    LeastLatency,
    Hash {
        key: u64,
        subset: usize,
    },
}

pub struct Pool {
    pub is_http2: bool,
    pub has_tls: bool,
    prefers_zone: bool,
    dialer: Arc<Dialer>,
    name: Option<Box<ExternalName>>,
    /// The preferred ones, then the others.
    endpoints: RwLock<[Vec<Arc<Endpoint>>; 2]>,
    cursor: AtomicUsize,
}

struct ExternalName {
    host: String,
    port: u16,
    next_lookup: tokio::sync::Mutex<Instant>,
}

impl Pool {
    /// Chooses an endpoint that is not among the `tried` ones.
    ///
    /// The preferred endpoints come before the others, except with a hash. An endpoint that could not be reached a moment ago is
    /// chosen only if no other is left. For the least latency, the next two in round-robin order are compared.
    pub fn choose(&self, choice: EndpointChoice, tried: &[SocketAddr]) -> Option<Arc<Endpoint>> {
        let groups = self.endpoints.read();
        let cursor = self.cursor.fetch_add(1, Ordering::Relaxed);
        let is_untried = |endpoint: &&Arc<Endpoint>| !tried.contains(&endpoint.address);
        if let EndpointChoice::Hash { key, subset } = choice {
            // Rendezvous hashing over all zones: all nodes agree, and a new endpoint takes only its own share of the keys.
            let mut ranked: Vec<&Arc<Endpoint>> = groups.iter().flatten().filter(is_untried).collect();
            ranked.sort_by_cached_key(|it| (it.is_paused(), Reverse(xxh3_64_with_seed(&it.id.to_le_bytes(), key))));
            return ranked.get(cursor % subset.min(ranked.len()).max(1)).copied().cloned();
        }
        let round_robin = |group| rotated(group, cursor).filter(is_untried);
        let healthy = |group| round_robin(group).filter(|endpoint| !endpoint.is_paused());
        let best = groups.iter().map(Vec::as_slice).find_map(|group| match choice {
            EndpointChoice::LeastLatency => {
                healthy(group).take(2).min_by(|a, b| a.latency_seconds().total_cmp(&b.latency_seconds()))
            }
            _ => healthy(group).next(),
        });
        best.or_else(|| groups.iter().map(Vec::as_slice).flat_map(round_robin).next()).cloned()
    }

    pub fn is_external(&self) -> bool {
        self.name.is_some()
    }

    /// Whether it is known to have no endpoint.
    pub fn is_empty(&self) -> bool {
        !self.is_external() && self.endpoints.read().iter().all(Vec::is_empty)
    }

    fn has_preferred_endpoints(&self) -> bool {
        !self.endpoints.read()[0].is_empty()
    }

    /// Looks an external name up, if that is due. While DNS fails, the last addresses stay in use.
    pub async fn look_up(&self) -> io::Result<()> {
        let Some(name) = &self.name else { return Ok(()) };
        let mut next_lookup = match name.next_lookup.try_lock() {
            Ok(next_lookup) => next_lookup,
            Err(_) if self.has_preferred_endpoints() => return Ok(()),
            Err(_) => name.next_lookup.lock().await,
        };
        if Instant::now() >= *next_lookup {
            let found = timeout(LOOKUP_TIMEOUT, lookup_host((name.host.as_str(), name.port))).await;
            let found: Vec<SocketAddr> = found.into_iter().flatten().flatten().collect();
            *next_lookup = Instant::now() + if found.is_empty() { LOOKUP_RETRY_DELAY } else { LOOKUP_INTERVAL };
            if !found.is_empty() {
                // Many clusters have no route for IPv6.
                let has_ipv4 = found.iter().any(SocketAddr::is_ipv4);
                let (near, far) = found.into_iter().partition(|address| address.is_ipv4() == has_ipv4);
                self.set(&Backends { near, far, lost: Vec::new() });
            }
        }
        if self.has_preferred_endpoints() {
            Ok(())
        } else {
            Err(io::Error::other(format!("the name {} has no address", name.host)))
        }
    }

    /// Whether an external name leads to this port at one of these addresses, or, with `or_any_node`, at any node.
    pub fn leads_to(&self, port: u16, addresses: &[IpAddr], or_any_node: bool) -> bool {
        let machine = self.dialer.machine.read();
        self.is_external()
            && self.endpoints.read().iter().flatten().any(|endpoint| {
                let ip = endpoint.address.ip();
                let is_node = or_any_node && machine.protected.as_ref().is_some_and(|known| known.nodes.contains(&ip));
                endpoint.address.port() == port && (addresses.contains(&ip) || is_node)
            })
    }

    pub fn find(&self, id: u64) -> Option<Arc<Endpoint>> {
        self.endpoints.read().iter().flatten().find(|endpoint| endpoint.id == id && !endpoint.is_paused()).cloned()
    }

    /// An endpoint that stays keeps its connections. One that is removed finishes its requests, unless it is lost.
    fn set(&self, backends: &Backends) {
        let mut groups = self.endpoints.write();
        let known: HashMap<SocketAddr, &Arc<Endpoint>> = groups.iter().flatten().map(|it| (it.address, it)).collect();
        for lost in backends.lost.iter().filter_map(|address| known.get(address)) {
            lost.lost.cancel();
        }
        let endpoint = |address: &SocketAddr| match known.get(address) {
            Some(known) => Arc::clone(known),
            None => Arc::new(Endpoint::new(*address, self.dialer.clone())),
        };
        let mut preferred: Vec<Arc<Endpoint>> = backends.near.iter().map(endpoint).collect();
        let mut others: Vec<Arc<Endpoint>> = backends.far.iter().map(endpoint).collect();
        if !self.prefers_zone {
            preferred.append(&mut others);
        }
        *groups = [preferred, others];
    }
}

/// All endpoints of the group, starting at a position that moves on with each request.
fn rotated(group: &[Arc<Endpoint>], cursor: usize) -> impl Iterator<Item = &Arc<Endpoint>> {
    (0..group.len()).map(move |step| &group[cursor.wrapping_add(step) % group.len()])
}

/// All pools. Each lives as long as a rule uses it.
#[derive(Default)]
pub struct Pools {
    pools: HashMap<ServicePort, Vec<(Upstream, Weak<Pool>)>>,
    backends: HashMap<ServicePort, Backends>,
    machine: Arc<RwLock<Machine>>,
}

impl Pools {
    pub fn get(&mut self, upstream: &Upstream) -> Arc<Pool> {
        let of_service = self.pools.entry(upstream.service.clone()).or_default();
        if let Some(pool) = of_service.iter().filter(|(known, _)| known == upstream).find_map(|(_, pool)| pool.upgrade()) {
            return pool;
        }
        let external = upstream.external.as_ref();
        let guard = match external {
            Some(external) => Some(Guard::External(external.allowed_ranges.iter().filter_map(|it| it.parse().ok()).collect())),
            None => upstream.is_guarded.then_some(Guard::Service),
        };
        let dialer = Dialer {
            tls: upstream.tls.as_deref().map(Connector::new),
            guard,
            buffer_bytes: upstream.response_head_bytes.unwrap_or_default().max(BUFFER_BYTES),
            machine: self.machine.clone(),
        };
        let pool = Arc::new(Pool {
            is_http2: upstream.is_http2,
            has_tls: upstream.tls.is_some(),
            prefers_zone: upstream.prefers_zone || external.is_some(),
            dialer: Arc::new(dialer),
            name: external
                .map(|it| Box::new(ExternalName { host: it.host.clone(), port: it.port, next_lookup: Instant::now().into() })),
            endpoints: RwLock::default(),
            cursor: AtomicUsize::new(0),
        });
        if let Some(backends) = self.backends.get(&upstream.service)
            && external.is_none()
        {
            pool.set(backends);
        }
        of_service.push((upstream.clone(), Arc::downgrade(&pool)));
        pool
    }

    /// `protected` is `None` if it has not changed.
    pub fn set_machine(&self, sources: Vec<IpAddr>, protected: Option<Protected>) {
        let mut machine = self.machine.write();
        machine.sources = sources;
        if protected.is_some() {
            machine.protected = protected;
        }
    }

    /// With `None`, the pools keep their endpoints for the requests that still use them.
    pub fn set_backends(&mut self, service: ServicePort, backends: Option<Backends>) {
        let Some(backends) = backends else { return drop(self.backends.remove(&service)) };
        for pool in self.pools.get(&service).into_iter().flatten().filter_map(|(_, pool)| pool.upgrade()) {
            if !pool.is_external() {
                pool.set(&backends);
            }
        }
        self.backends.insert(service, backends);
    }

    pub fn clean_up(&mut self) {
        self.pools.retain(|_, of_service| {
            of_service.retain(|(_, pool)| pool.strong_count() > 0);
            !of_service.is_empty()
        });
        for pool in self.pools.values().flatten().filter_map(|(_, pool)| pool.upgrade()) {
            for endpoint in pool.endpoints.read().iter().flatten() {
                endpoint.close_idle_connections();
            }
        }
    }
}
