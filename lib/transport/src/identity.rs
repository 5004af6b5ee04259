//! The identity of the peer of a connection. As in Kubernetes, it comes from the subject of the certificate: the common name is
//! the user, the organizations are the groups.

use jiff::Timestamp;
use rustls::{ClientConnection, ServerConnection, pki_types::CertificateDer};
use trireme_x509::Certificate;

/// Kubernetes' group of administrators, which have all permissions.
pub const MASTERS: &str = "system:masters";
/// Kubernetes' group of node agents.
pub const NODES: &str = "system:nodes";
/// The group of API servers when they call node agents. It has no permissions elsewhere.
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
        let Certificate { subject, not_after, .. } = Certificate::from_der(certificate).ok()?;
        let groups = subject.organizations().map(str::to_owned).collect();
        Some(Self { user: subject.common_name().to_owned(), groups, expires_at: not_after })
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|own| own == group)
    }
}
