//! Mutual TLS between members. A member's certificate must be signed by the cluster's CA and have the cluster's peer name
//! and the group [`PEERS`], so that neither a master of another cluster nor a client of this cluster can act as a member.

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::{CertificateDer, ServerName, pem::PemObject};
use trireme_transport::{
    certificates::{Credentials, peer_dns_name},
    identity::{Identity, PEERS},
    tls::{ClientCertificates, LiveCertificate},
};

use super::protocol::{FRAMES, GRPC};

/// The certificates of one member.
#[derive(Clone)]
pub struct PeerTls {
    /// The certificate of the CA that signs every member's certificate, as PEM.
    pub ca_pem: String,
    /// This member's certificate, for servers and clients, with [`peer_dns_name`] among its DNS names, in the group [`PEERS`].
    pub credentials: Credentials,
}

/// Why a member's certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("invalid cluster id {0:?}: must be a DNS label of at most 63 lower case letters, digits and hyphens")]
    ClusterId(String),
    #[error("the peer certificate cannot be used: {0}")]
    Certificate(String),
    #[error("the peer certificate does not have the name {0}")]
    Name(String),
}

/// The TLS settings for both ends of a member's connections.
#[derive(Clone)]
pub(crate) struct TlsEnds {
    pub server: Arc<ServerConfig>,
    pub grpc_client: Arc<ClientConfig>,
    /// It also offers gRPC, so that the handshake with an older member succeeds.
    pub frames_client: Arc<ClientConfig>,
    certificate: Arc<LiveCertificate>,
    /// The name that the certificate at the other end must have.
    pub name: ServerName<'static>,
}

fn unusable(error: impl std::fmt::Display) -> TlsError {
    TlsError::Certificate(format!("{error:#}"))
}

impl TlsEnds {
    pub fn new(tls: &PeerTls, cluster_id: &str) -> Result<Self, TlsError> {
        let is_label = !cluster_id.is_empty()
            && cluster_id.len() <= 63
            && cluster_id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
            && !cluster_id.starts_with('-')
            && !cluster_id.ends_with('-');
        if !is_label {
            return Err(TlsError::ClusterId(cluster_id.to_owned()));
        }
        let name = ServerName::try_from(peer_dns_name(cluster_id)).map_err(|_| TlsError::ClusterId(cluster_id.to_owned()))?;
        check_name(&tls.credentials, &name)?;
        let certificate = LiveCertificate::new(&tls.ca_pem, &tls.credentials).map_err(unusable)?;
        let mut server = certificate.server(ClientCertificates::Required).map_err(unusable)?;
        server.alpn_protocols = vec![FRAMES.to_vec(), GRPC.to_vec()];
        let grpc_client = client_config(&certificate, vec![GRPC.to_vec()])?;
        let frames_client = client_config(&certificate, server.alpn_protocols.clone())?;
        Ok(Self { server: Arc::new(server), grpc_client, frames_client, certificate, name })
    }

    /// Uses the certificate of `tls` in new connections. The CA stays the same.
    pub fn replace(&self, tls: &PeerTls) -> Result<(), TlsError> {
        check_name(&tls.credentials, &self.name)?;
        self.certificate.replace(&tls.credentials).map_err(unusable)
    }

    /// Whether a certificate, whose chain was verified, is that of a member of this cluster. The name alone is not enough: users
    /// and nodes choose the DNS names in their signing requests.
    pub fn is_member(&self, peer: Option<&[CertificateDer<'_>]>) -> bool {
        let Some(certificate) = peer.and_then(|chain| chain.first()) else { return false };
        has_name(certificate, &self.name) && Identity::from_certificate(certificate).is_some_and(|owner| owner.is_in(PEERS))
    }
}

fn check_name(credentials: &Credentials, name: &ServerName<'_>) -> Result<(), TlsError> {
    let own = CertificateDer::from_pem_slice(credentials.certificate.as_bytes())
        .map_err(|error| TlsError::Certificate(error.to_string()))?;
    if has_name(&own, name) { Ok(()) } else { Err(TlsError::Name(name.to_str().into_owned())) }
}

fn has_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    trireme_x509::Certificate::from_der(certificate).is_ok_and(|parsed| parsed.check_host(&name.to_str()).is_ok())
}

fn client_config(certificate: &Arc<LiveCertificate>, protocols: Vec<Vec<u8>>) -> Result<Arc<ClientConfig>, TlsError> {
    let mut client = certificate.client().map_err(unusable)?;
    client.alpn_protocols = protocols;
    Ok(Arc::new(client))
}
