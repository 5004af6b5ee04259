//! The endpoints of each backend, and the choice among them.

use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use parking_lot::RwLock;
use trireme_gateway_rules::table::{ServicePort, Upstream};
use trireme_network::services::Backends;

use super::{
    endpoint::{Dialer, Endpoint},
    tls::Connector,
};

pub struct Pool {
    pub is_http2: bool,
    pub has_tls: bool,
    prefers_zone: bool,
    dialer: Arc<Dialer>,
    /// The preferred ones, then the others.
    endpoints: RwLock<[Vec<Arc<Endpoint>>; 2]>,
    turn: AtomicUsize,
}

impl Pool {
    /// Takes turns among the preferred endpoints. One that has failed a moment ago comes last.
    pub fn choose(&self, tried: &[SocketAddr]) -> Option<Arc<Endpoint>> {
        let groups = self.endpoints.read();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let in_turn = || {
            let all =
                groups.iter().flat_map(|group| (0..group.len()).map(move |step| &group[turn.wrapping_add(step) % group.len()]));
            all.filter(|endpoint| !tried.contains(&endpoint.address))
        };
        in_turn().find(|endpoint| !endpoint.is_paused()).or_else(|| in_turn().next()).cloned()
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

/// All pools. Each lives as long as a rule uses it.
#[derive(Default)]
pub struct Pools {
    pools: HashMap<ServicePort, Vec<(Upstream, Weak<Pool>)>>,
    backends: HashMap<ServicePort, Backends>,
    sources: Arc<RwLock<Vec<IpAddr>>>,
}

impl Pools {
    pub fn get(&mut self, upstream: &Upstream) -> Arc<Pool> {
        let of_service = self.pools.entry(upstream.service.clone()).or_default();
        if let Some(pool) = of_service.iter().filter(|(known, _)| known == upstream).find_map(|(_, pool)| pool.upgrade()) {
            return pool;
        }
        let pool = Arc::new(Pool {
            is_http2: upstream.is_http2,
            has_tls: upstream.tls.is_some(),
            prefers_zone: upstream.prefers_zone,
            dialer: Arc::new(Dialer { tls: upstream.tls.as_ref().map(Connector::new), sources: self.sources.clone() }),
            endpoints: RwLock::default(),
            turn: AtomicUsize::new(0),
        });
        if let Some(backends) = self.backends.get(&upstream.service) {
            pool.set(backends);
        }
        of_service.push((upstream.clone(), Arc::downgrade(&pool)));
        pool
    }

    pub fn set_sources(&self, sources: Vec<IpAddr>) {
        *self.sources.write() = sources;
    }

    /// With `None`, the pools keep their endpoints for the requests that still use them.
    pub fn set_backends(&mut self, service: ServicePort, backends: Option<Backends>) {
        let Some(backends) = backends else { return drop(self.backends.remove(&service)) };
        for pool in self.pools.get(&service).into_iter().flatten().filter_map(|(_, pool)| pool.upgrade()) {
            pool.set(&backends);
        }
        self.backends.insert(service, backends);
    }

    pub fn clean_up(&mut self) {
        self.pools.retain(|_, of_service| {
            of_service.retain(|(_, pool)| pool.strong_count() > 0);
            !of_service.is_empty()
        });
        for pool in self.pools.values().flatten().filter_map(|(_, pool)| pool.upgrade()) {
            pool.endpoints.read().iter().flatten().for_each(|endpoint| endpoint.close_idle_connections());
        }
    }
}
