//! The way from a master to pods. Masters are not part of the pod network, so the agent of the pod's node opens the connection.
//! A stock kubelet cannot do that, so masters connect to its pods directly, or through its port forwarding.
//! [`service_endpoint`](crate::outbound::service_endpoint) finds the destination for a Service.

use std::{io, net::SocketAddr, time::Duration};

use http::{HeaderValue, Method, Request, StatusCode, header};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::Join;
use tokio_util::either::Either;
use trireme_kinds::{names::BuiltIn, status::Status};
use trireme_schema::json::Json;
use trireme_transport::{
    streams::{Reader, Writer, client},
    tcp::TcpConnection,
};

use super::{
    node_agent::NodeAgent,
    node_client::{AgentKind, NodeError, NodeReach, is_allowed},
};
use crate::{
    http::body::{RequestBody, empty, read_start},
    outbound::Outbound,
};

/// The limit for the whole way to the pod, as for Go's connections.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// The name of the protocol in the agent's API: plain TCP after the upgrade.
const TUNNEL: HeaderValue = HeaderValue::from_static("trireme-tcp");

/// The other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    Pod {
        node: String,
        address: SocketAddr,
    },
    /// A server on a node. Masters connect to it directly.
    Server(SocketAddr),
}

/// A connection through the agent of a node, or a direct one.
pub type Connection = Either<TokioIo<Upgraded>, TcpConnection>;

/// A connection to a webhook or an aggregated API.
pub type ExtensionConnection = Either<Connection, Join<Reader, Writer>>;

#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error("{}", .0.message)]
    Node(Status),
    #[error("{0}")]
    Agent(#[from] NodeError),
    /// The agent could not connect to the pod.
    #[error("{0}")]
    Pod(String),
    #[error("dial tcp {0}: {1}")]
    Server(SocketAddr, io::Error),
    #[error("dial tcp {0}: i/o timeout")]
    Timeout(SocketAddr),
    #[error("address not allowed")]
    Address,
}

impl Destination {
    /// A port of a pod.
    ///
    /// # Errors
    /// 400 when the pod has no address or no node.
    pub fn of_pod(pod: &Value, port: u16) -> Result<Self, Status> {
        let text = |pointer: &str| pod.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let address = text("/status/podIP").parse().ok().filter(|address| is_allowed(*address, NodeReach::Network));
        match (address, text("/spec/nodeName")) {
            (Some(address), node) if !node.is_empty() => {
                Ok(Self::Pod { node: node.to_owned(), address: SocketAddr::new(address, port) })
            }
            _ => Err(Status::bad_request("address not allowed")),
        }
    }

    pub fn address(&self) -> SocketAddr {
        match self {
            Self::Pod { address, .. } | Self::Server(address) => *address,
        }
    }
}

impl Outbound {
    /// Opens a TCP connection.
    ///
    /// # Errors
    /// When the destination or the agent on the way refuses it, and for servers that no cluster object may lead a master to.
    pub async fn dial(&self, destination: &Destination) -> Result<Connection, DialError> {
        let dialed = async {
            match destination {
                Destination::Pod { node, address } => self.dial_pod(node, *address).await,
                Destination::Server(address) => self.dial_server(*address).await,
            }
        };
        tokio::time::timeout(DIAL_TIMEOUT, dialed).await.unwrap_or(Err(DialError::Timeout(destination.address())))
    }

    /// As [`Outbound::dial`], for the server of a webhook or an APIService. It reaches the pods of a kubelet even from a master
    /// outside the pod network.
    ///
    /// Port forwarding also reaches the ports that a pod keeps to itself on `localhost`. So it is not for the proxy subresources,
    /// whose callers choose the port.
    ///
    /// # Errors
    /// As [`Outbound::dial`].
    pub async fn dial_extension(&self, destination: &Destination) -> Result<ExtensionConnection, DialError> {
        if let Destination::Pod { node, address } = destination {
            let agent = self.node_agent(node).map_err(DialError::Node)?;
            if agent.kind == AgentKind::Kubelet {
                let forwarding = tokio::time::timeout(DIAL_TIMEOUT, self.forward_port(&agent, node, *address)).await;
                return forwarding.unwrap_or(Err(DialError::Timeout(*address))).map(Either::Right);
            }
        }
        self.dial(destination).await.map(Either::Left)
    }

    async fn dial_pod(&self, node: &str, address: SocketAddr) -> Result<Connection, DialError> {
        let agent = self.node_agent(node).map_err(DialError::Node)?;
        if agent.kind == AgentKind::Kubelet {
            return self.dial_server(address).await;
        }
        let mut request = request_for(&format!("/dial/{}/{}", address.ip(), address.port()));
        request.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        request.headers_mut().insert(header::UPGRADE, TUNNEL);
        Ok(Either::Left(TokioIo::new(upgrade(&agent, request).await?)))
    }

    async fn forward_port(
        &self,
        kubelet: &NodeAgent<'_>,
        node: &str,
        address: SocketAddr,
    ) -> Result<Join<Reader, Writer>, DialError> {
        let pod = self.running_pod_at(node, address);
        let pod = pod.ok_or_else(|| DialError::Pod(format!("no pod on node \"{node}\" has the address {}", address.ip())))?;
        let mut request = request_for(&format!("/portForward/{pod}"));
        *request.method_mut() = Method::POST;
        *request.headers_mut() = client::forwarding_headers();
        let forwarded = client::forward_over(upgrade(kubelet, request).await?, address.port()).await;
        let (reader, writer) = forwarded.map_err(|error| DialError::Server(address, error))?;
        Ok(tokio::io::join(reader, writer))
    }

    /// Its `namespace/name`. Of the pods in the host's network, any will do.
    fn running_pod_at(&self, node: &str, address: SocketAddr) -> Option<String> {
        for cached in self.objects.cache_of(BuiltIn::Pods)?.on_node(node) {
            let pod = cached.value();
            let has_address = pod.at("status.podIPs").items().iter().any(|own| own["ip"].text().parse() == Ok(address.ip()));
            if has_address && pod.at("status.phase") == "Running" {
                return Some(cached.path.to_string());
            }
        }
        None
    }

    /// Connects to another port of a node than its agent's. The node itself writes its address, so it must not lead to a master,
    /// which may have services that trust their own machine.
    async fn dial_server(&self, address: SocketAddr) -> Result<Connection, DialError> {
        let is_master = self.objects.masters().iter().any(|master| master.ip() == address.ip().to_canonical());
        if is_master || !is_allowed(address.ip(), NodeReach::Network) {
            return Err(DialError::Address);
        }
        let stream = TcpConnection::connect(address).await.map_err(|error| DialError::Server(address, error))?;
        // The kernel uses the same address for both ends only if the connection does not leave the machine.
        match stream.local_addr() {
            Ok(local) if local.ip() != address.ip() => Ok(Either::Right(stream)),
            _ => Err(DialError::Address),
        }
    }
}

fn request_for(path: &str) -> Request<RequestBody> {
    let mut request = Request::new(empty());
    if let Ok(path) = path.parse() {
        *request.uri_mut() = path;
    }
    request
}

async fn upgrade(agent: &NodeAgent<'_>, request: Request<RequestBody>) -> Result<Upgraded, DialError> {
    let response = agent.send(request).await?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        let why = read_start(response.into_body()).await;
        return Err(DialError::Pod(String::from_utf8_lossy(&why).trim().to_owned()));
    }
    Ok(hyper::upgrade::on(response).await.map_err(NodeError::from)?)
}
