//! Makes rustls use this crate's verifier.

mod key_exchange;
mod verifiers;

use std::{io, sync::Arc};

use rustls::{
    ClientConfig, ConfigBuilder,
    client::{WantsClientCert, danger::ServerCertVerifier},
    crypto::{CryptoProvider, ring},
};
pub use verifiers::{ClientVerifier, PresentedChain, refusal, server_verifier, server_verifier_with};

use crate::VerifyError;

/// ring's algorithms, and the key exchange on P-521.
pub fn provider() -> CryptoProvider {
    let mut provider = ring::default_provider();
    provider.kx_groups.push(&key_exchange::P521);
    provider
}

/// The start of a client's configuration, for TLS 1.2 and 1.3.
pub fn client(verifier: Arc<dyn ServerCertVerifier>) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let builder = ClientConfig::builder_with_provider(Arc::new(provider())).with_safe_default_protocol_versions();
    builder.expect("ring has cipher suites for both versions").dangerous().with_custom_certificate_verifier(verifier)
}

/// Words the error of a handshake as Go does, if the server's certificate was refused.
pub fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::Other(other)) if other.0.is::<VerifyError>() => {
            io::Error::new(error.kind(), format!("failed to verify certificate: {other}"))
        }
        _ => error,
    }
}
