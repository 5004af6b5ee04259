//! TLS to backends.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, LazyLock},
};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
    sign::SingleCertAndKey,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use trireme_gateway_rules::{
    keys,
    table::{BackendTls, Trust},
};
use trireme_transport::{tcp::TcpConnection, trusted_tls, unverified_tls};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, prelude::FromDer};

use crate::tls::{provider, versions};

static SYSTEM: LazyLock<Option<Arc<dyn ServerCertVerifier>>> =
    LazyLock::new(|| trusted_tls::verifier(rustls_native_certs::load_native_certs().certs));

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
        TlsConnector::from(Arc::new(config)).connect(name, stream).await
    }
}

fn config(tls: &BackendTls) -> Option<ClientConfig> {
    let mut verifier = match &tls.trust {
        Trust::Anybody => unverified_tls::verifier(),
        Trust::System => SYSTEM.clone()?,
        Trust::Authorities(pem) => trusted_tls::verifier(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect())?,
    };
    if !tls.alternative_names.is_empty() {
        verifier = Arc::new(AnyOfNames { chains: verifier, names: tls.alternative_names.clone() });
    }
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

/// Checks the chain, and other names than the server's.
#[derive(Debug)]
struct AnyOfNames {
    chains: Arc<dyn ServerCertVerifier>,
    names: Vec<String>,
}

fn has_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    if let (Ok(name), Ok(parsed)) = (ServerName::try_from(name), ParsedCertificate::try_from(certificate)) {
        return verify_server_name(&parsed, &name).is_ok();
    }
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return false };
    let extension = parsed.subject_alternative_name().ok().flatten();
    let mut names = extension.iter().flat_map(|extension| &extension.value.general_names);
    names.any(|listed| matches!(listed, GeneralName::URI(text) | GeneralName::DNSName(text) if *text == name))
}

impl ServerCertVerifier for AnyOfNames {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // The name is checked last, so this error means that the chain is valid.
        match self.chains.verify_server_cert(server, intermediates, name, ocsp, now) {
            Ok(_)
            | Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => {}
            Err(error) => return Err(error),
        }
        if self.names.iter().any(|name| has_name(server, name)) {
            return Ok(ServerCertVerified::assertion());
        }
        Err(CertificateError::NotValidForName.into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
