//! HTTPS connections to node agents, with a client certificate.
//!
//! A node writes the address of its agent into its own Node object, so the address may be false. The client only connects to
//! addresses that a node can have, and sends a request only if the certificate there belongs to the node's agent. The
//! certificate of a stock kubelet is usually self-signed, so [`KubeletConfig`] can relax that for those nodes alone.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use http::{HeaderValue, Request, Response, header};
use hyper::body::Incoming;
use rustls::{
    client::{ResolvesClientCert, verify_server_name},
    pki_types::ServerName,
    server::ParsedCertificate,
    sign::{CertifiedKey, SingleCertAndKey},
};
use serde_json::Value;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::either::Either;
use trireme_kinds::builtin::core::runs_kubelet;
use trireme_transport::{
    http1::exchange,
    identity::Identity,
    node_tunnel::{Tunnel, Tunnels},
    tcp::TcpConnection,
    unverified_tls,
};
use trireme_x509::Certificate;

use crate::{caller::context::RequestContext, http::body::RequestBody};

/// How to connect to node agents.
pub struct NodeClientConfig {
    /// Trusts the CA of the agents' certificates, and has this server's own certificate.
    pub tls: rustls::ClientConfig,
    pub reach: NodeReach,
    /// The connections of nodes behind NAT.
    pub tunnels: Arc<Tunnels>,
}

/// How connections to stock kubelets differ from those to Trireme's node agents.
#[derive(Default)]
pub struct KubeletConfig {
    /// Accept a certificate from any issuer if it has the node's name. kube-apiserver by default accepts every certificate.
    pub accepts_any_issuer: bool,
    /// For kubelets that trust another CA for their clients, as in k3s.
    pub client_certificate: Option<Arc<CertifiedKey>>,
}

/// What runs the pods of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentKind {
    Trireme,
    Kubelet,
}

impl AgentKind {
    pub fn from_node(node: &Value) -> Self {
        if runs_kubelet(node) { Self::Kubelet } else { Self::Trireme }
    }
}

/// A connection that this server has opened, or one that the node has opened for it.
pub type AgentConnection = TlsStream<Either<TcpConnection, Tunnel>>;

/// Which addresses of nodes the server connects to. A node writes its own address, so the address may be false.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeReach {
    /// Only addresses that another machine can have.
    Network,
    /// Loopback addresses, too, because all processes of the cluster run on this machine.
    Loopback,
}

pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub struct NodeClient {
    connector: TlsConnector,
    kubelet_connector: TlsConnector,
    accepts_any_kubelet_issuer: bool,
    reach: NodeReach,
    tunnels: Arc<Tunnels>,
}

#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error("dial tcp {0}: {1}")]
    Connect(SocketAddr, std::io::Error),
    #[error("dial tcp {0}: i/o timeout")]
    Timeout(SocketAddr),
    /// The message of `k8s.io/apiserver/pkg/util/proxy`.
    #[error("address not allowed")]
    Address,
    #[error("the server at {address} is \"{user}\", not the agent of node \"{node}\"")]
    Identity { address: SocketAddr, user: String, node: String },
    #[error("{0}")]
    Http(#[from] hyper::Error),
}

impl NodeClient {
    pub fn new(NodeClientConfig { mut tls, reach, tunnels }: NodeClientConfig, kubelets: KubeletConfig) -> Self {
        // This client only supports HTTP/1.1.
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        let mut kubelet_tls = tls.clone();
        if kubelets.accepts_any_issuer {
            kubelet_tls.dangerous().set_certificate_verifier(unverified_tls::verifier());
        }
        if let Some(certificate) = kubelets.client_certificate {
            kubelet_tls.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certificate));
        }
        Self {
            connector: Arc::new(tls).into(),
            kubelet_connector: Arc::new(kubelet_tls).into(),
            accepts_any_kubelet_issuer: kubelets.accepts_any_issuer,
            reach,
            tunnels,
        }
    }

    /// This server's own.
    pub fn certificate(&self) -> Arc<dyn ResolvesClientCert> {
        self.connector.config().client_auth_cert_resolver.clone()
    }

    /// Sends a request to the agent of `node` at `address`. Its response can be an upgrade. Dropping the body of the response
    /// closes the connection.
    ///
    /// # Errors
    /// When the agent does not respond, or the server at the address is not the agent of this node.
    pub async fn send(
        &self,
        node: &str,
        kind: AgentKind,
        address: SocketAddr,
        mut request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, NodeError> {
        let stream = self.connect(node, kind, address).await?;
        if let Ok(host) = HeaderValue::from_str(&address.to_string()) {
            request.headers_mut().entry(header::HOST).or_insert(host);
        }
        Ok(exchange(stream, request).await?)
    }

    /// Opens a connection to the agent of `node`.
    ///
    /// # Errors
    /// As [`NodeClient::send`].
    pub async fn connect(&self, node: &str, kind: AgentKind, address: SocketAddr) -> Result<AgentConnection, NodeError> {
        if !is_allowed(address.ip(), self.reach) {
            return Err(NodeError::Address);
        }
        let connector = match kind {
            AgentKind::Trireme => &self.connector,
            AgentKind::Kubelet => &self.kubelet_connector,
        };
        let connect = async {
            let stream = match self.tunnels.open(node).await {
                Some(tunnel) => Either::Right(tunnel),
                None => Either::Left(TcpConnection::connect(address).await?),
            };
            connector.connect(server_name(address.ip()), stream).await
        };
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, connect)
            .await
            .map_err(|_| NodeError::Timeout(address))?
            .map_err(|error| NodeError::Connect(address, error))?;
        if kind == AgentKind::Kubelet && self.accepts_any_kubelet_issuer && has_dns_name(&stream, node) {
            return Ok(stream);
        }
        let server = Identity::of_server(stream.get_ref().1);
        let server = server.as_ref().map_or_else(RequestContext::anonymous, RequestContext::from_certificate);
        if server.node_name() != Some(node) {
            return Err(NodeError::Identity { address, user: server.user.name.clone(), node: node.to_owned() });
        }
        Ok(stream)
    }
}

/// A kubelet puts its node's name into its own certificate. So a node cannot lead the masters to the kubelet of another node.
fn has_dns_name(agent: &AgentConnection, name: &str) -> bool {
    let leaf = agent.get_ref().1.peer_certificates().and_then(|chain| Certificate::from_der(chain.first()?).ok());
    leaf.is_some_and(|leaf| leaf.names().is_some_and(|names| names.dns.iter().any(|own| own.eq_ignore_ascii_case(name))))
}

/// Whether a node can have this address. Excluded are loopback addresses (unless all nodes run on this machine), link-local
/// addresses, where clouds serve the credentials of their machines, and multicast addresses.
pub fn is_allowed(address: IpAddr, reach: NodeReach) -> bool {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    let is_refused_loopback = address.is_loopback() && reach == NodeReach::Network;
    !(address.is_unspecified() || address.is_multicast() || is_link_local || is_refused_loopback)
}

/// Whether the agent's certificate has this address.
pub fn is_certified_for(agent: &AgentConnection, address: IpAddr) -> bool {
    let certificate = agent.get_ref().1.peer_certificates().and_then(|chain| ParsedCertificate::try_from(chain.first()?).ok());
    certificate.is_some_and(|certificate| verify_server_name(&certificate, &server_name(address)).is_ok())
}

pub fn server_name(address: IpAddr) -> ServerName<'static> {
    ServerName::IpAddress(address.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_machines_are_allowed() {
        let allowed = |address: &str, reach| is_allowed(address.parse().expect("an address"), reach);
        for address in ["10.0.0.7", "100.64.3.2", "203.0.113.9", "fd00::7"] {
            assert!(allowed(address, NodeReach::Network), "{address}");
        }
        for address in
            ["0.0.0.0", "::", "169.254.169.254", "fe80::1", "224.0.0.1", "ff02::1", "255.255.255.255", "::ffff:169.254.169.254"]
        {
            assert!(!allowed(address, NodeReach::Loopback), "{address}");
        }
        for address in ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"] {
            assert!(allowed(address, NodeReach::Loopback) && !allowed(address, NodeReach::Network), "{address}");
        }
    }
}
