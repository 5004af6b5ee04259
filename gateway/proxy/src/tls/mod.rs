//! TLS with clients, and the versions and ciphers that connections to backends also use.

mod client_certificate;
mod server;
mod verifier;

use std::sync::Arc;

pub use client_certificate::{ClientCertificate, Verdict};
use rustls::{
    SupportedCipherSuite, SupportedProtocolVersion,
    crypto::CryptoProvider,
    version::{TLS12, TLS13},
};
pub use server::{ServerTls, SharedTls};
use trireme_gateway_rules::table::TlsPolicy;

pub fn provider(policy: &TlsPolicy) -> Arc<CryptoProvider> {
    let mut provider = trireme_x509::tls::provider();
    if let Some(ciphers) = &policy.ciphers {
        let rank = |suite: &SupportedCipherSuite| ciphers.iter().position(|number| *number == u16::from(suite.suite()));
        provider.cipher_suites.retain(|suite| suite.tls13().is_some() || rank(suite).is_some());
        provider.cipher_suites.sort_by_key(rank);
    }
    Arc::new(provider)
}

pub fn versions(policy: &TlsPolicy) -> Vec<&'static SupportedProtocolVersion> {
    let all = [(&TLS13, policy.without_tls13), (&TLS12, policy.without_tls12)];
    all.into_iter().filter(|(_, is_off)| !is_off).map(|(version, _)| version).collect()
}
