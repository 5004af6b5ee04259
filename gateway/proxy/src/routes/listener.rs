//! One listener, with its certificates loaded.

use std::sync::Arc;

use rustls::{
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use trireme_gateway_rules::{
    keys,
    table::{self, Certificate, ListenerTls, Port, Protocol},
};

use crate::{
    filters::trusted_proxies::TrustedProxies,
    interned::Interned,
    tls::{ServerTls, SharedTls},
};

#[derive(Debug)]
pub struct Listener {
    pub port: Arc<Port>,
    pub proxies: Arc<TrustedProxies>,
    pub protocol: Protocol,
    pub routes: String,
    pub tls: Arc<ServerTls>,
    certificates: Vec<Arc<CertifiedKey>>,
}

impl ResolvesServerCert for Listener {
    /// Of several, the first that has the name and that the client can check.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        match &self.certificates[..] {
            [] => return self.tls.stand_in.clone(),
            [only] => return Some(only.clone()),
            _ => {}
        }
        let name = hello.server_name().unwrap_or_default().to_lowercase();
        let has_name = |pair: &&Arc<CertifiedKey>| keys::has_name(&keys::names(&pair.cert[0]), &name);
        let usable = || self.certificates.iter().filter(|pair| pair.key.choose_scheme(hello.signature_schemes()).is_some());
        usable().find(has_name).or_else(|| usable().next()).cloned()
    }
}

/// What listeners share.
#[derive(Default)]
pub struct Listeners {
    shared_tls: SharedTls,
    ports: Interned<Port, Port>,
    proxies: Interned<table::TrustedProxies, TrustedProxies>,
    tls: Interned<ListenerTls, ServerTls>,
    certificates: Interned<Certificate, CertifiedKey>,
}

impl Listeners {
    pub fn compile(&mut self, listener: &table::Listener) -> Listener {
        let table::Listener { port, protocol, certificates, routes, tls, .. } = listener;
        Listener {
            port: self.ports.get(port, || port.clone()),
            proxies: self.proxies.get(&port.proxies, || TrustedProxies::new(&port.proxies)),
            protocol: *protocol,
            routes: routes.clone(),
            tls: self.tls.get(tls, || ServerTls::new(tls, &self.shared_tls)),
            certificates: certificates.iter().filter_map(|it| self.certificates.try_get(it, || keys::load(it).ok())).collect(),
        }
    }

    pub fn clean_up(&mut self) {
        self.ports.clean_up(|_| ());
        self.proxies.clean_up(|_| ());
        self.tls.clean_up(|_| ());
        self.certificates.clean_up(|_| ());
    }
}
