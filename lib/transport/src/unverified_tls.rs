//! TLS to servers in pods. Their certificates are usually their own, so nobody can check them. Kubernetes does not check them either
//! (`InsecureSkipVerify`).

use std::sync::Arc;

use rustls::{ClientConfig, client::danger::ServerCertVerifier};
use trireme_x509::tls;

/// Accepts every certificate, and has none.
pub fn client() -> ClientConfig {
    tls::client(verifier()).with_no_client_auth()
}

pub fn verifier() -> Arc<dyn ServerCertVerifier> {
    tls::server_verifier_with(|_, _| Ok(()))
}
