//! TLS to backends.

use std::{io, net::SocketAddr, sync::Arc};

use rustls::{ClientConfig, client::danger::ServerCertVerifier, pki_types::ServerName, sign::SingleCertAndKey};
use tokio_rustls::{TlsConnector, client::TlsStream};
use trireme_gateway_rules::{
    keys,
    table::{BackendTls, Trust},
};
use trireme_transport::{tcp::TcpConnection, unverified_tls};
use trireme_x509::{
    Purpose, Roots, VerifyError,
    tls::{self, refusal},
};

use crate::tls::{provider, versions};

pub struct Connector {
    /// Without protocols. `None` if nobody can be trusted.
    config: Option<ClientConfig>,
    server_name: Option<String>,
}

impl Connector {
    pub fn new(tls: &BackendTls) -> Connector {
        Connector { config: config(tls), server_name: tls.server_name.clone() }
    }

    pub async fn connect(
        &self,
        stream: TcpConnection,
        address: SocketAddr,
        protocol: Option<&str>,
    ) -> io::Result<TlsStream<TcpConnection>> {
        let mut config = self.config.clone().ok_or_else(|| io::Error::other("there is no CA certificate"))?;
        config.alpn_protocols = protocol.into_iter().map(Vec::from).collect();
        let name = match &self.server_name {
            Some(name) => ServerName::try_from(name.clone()).map_err(io::Error::other)?,
            None => address.ip().into(),
        };
        TlsConnector::from(Arc::new(config)).connect(name, stream).await.map_err(tls::explain)
    }
}

fn config(tls: &BackendTls) -> Option<ClientConfig> {
    let verifier = match &tls.trust {
        Trust::Anybody => unverified_tls::verifier(),
        Trust::System => verifier(Roots::of_machine(), &tls.alternative_names)?,
        Trust::CaBundle(pem) => verifier(Arc::new(Roots::from_pem(pem)), &tls.alternative_names)?,
    };
    let builder =
        ClientConfig::builder_with_provider(provider(&tls.policy)).with_protocol_versions(&versions(&tls.policy)).ok()?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = match &tls.client_certificate {
        Some(certificate) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(keys::load(certificate).ok()?))),
        None => builder.with_no_client_auth(),
    };
    config.enable_sni = !tls.hides_name;
    config.resumption = rustls::client::Resumption::disabled();
    Some(config)
}

/// If there are `alternative_names`, the certificate needs one of them instead of the server's name.
fn verifier(roots: Arc<Roots>, alternative_names: &[String]) -> Option<Arc<dyn ServerCertVerifier>> {
    if roots.is_empty() {
        return None;
    }
    if alternative_names.is_empty() {
        return Some(tls::server_verifier(roots));
    }
    let wanted = alternative_names.to_vec();
    Some(tls::server_verifier_with(move |chain, _| {
        let names = chain.verify(&roots, Purpose::Server).map_err(refusal)?.leaf.names().cloned().unwrap_or_default();
        if wanted.iter().any(|name| names.covers(name) || names.uris.contains(name)) {
            return Ok(());
        }
        Err(refusal(VerifyError::WrongName { valid: [names.dns, names.uris].concat().join(", "), wanted: wanted.join(" or ") }))
    }))
}
