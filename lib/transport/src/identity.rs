//! The identity of the peer of a connection. As in Kubernetes, it comes from the subject of the certificate: the common name is
//! the user, the organizations are the groups.

use jiff::Timestamp;
use rustls::{ClientConnection, ServerConnection, pki_types::CertificateDer};
use x509_parser::prelude::{FromDer, X509Certificate};

/// Kubernetes' group of administrators, which have all rights.
pub const MASTERS: &str = "system:masters";
/// Kubernetes' group of node agents.
pub const NODES: &str = "system:nodes";
/// The group of API servers when they call node agents. It has no rights elsewhere.
pub const NODE_CLIENTS: &str = "trireme:node-clients";
/// The group of masters as members of the Raft group.
pub const PEERS: &str = "trireme:masters";
/// A group of this text and a key prefix gives access to these keys in the etcd API.
pub const ETCD_PREFIX_GROUP: &str = "trireme:etcd:";

/// The owner of a valid certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Empty if the certificate has no common name.
    pub user: String,
    pub groups: Vec<String>,
    /// When the certificate expires. After that, a client must connect again.
    pub expires_at: Timestamp,
}

impl Identity {
    /// The client of a connection after the handshake. `None` if it sent no certificate.
    pub fn of_client(connection: &ServerConnection) -> Option<Self> {
        Self::from_certificate(connection.peer_certificates()?.first()?)
    }

    /// The server of a connection after the handshake.
    pub fn of_server(connection: &ClientConnection) -> Option<Self> {
        Self::from_certificate(connection.peer_certificates()?.first()?)
    }

    /// TLS must have verified the certificate.
    pub fn from_certificate(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let subject = parsed.subject();
        let user = subject.iter_common_name().next().and_then(|name| name.as_str().ok()).unwrap_or_default();
        let groups = subject.iter_organization().filter_map(|name| name.as_str().ok().map(str::to_owned));
        Some(Self {
            user: user.to_owned(),
            groups: groups.collect(),
            expires_at: Timestamp::from_second(parsed.validity().not_after.timestamp()).ok()?,
        })
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|own| own == group)
    }
}
