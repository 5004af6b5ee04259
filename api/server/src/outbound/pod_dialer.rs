//! The way from a master to pods. Masters are not part of the pod network, so the agent of the pod's node opens the connection.
//! [`service_endpoint`](crate::outbound::service_endpoint) finds the destination for a Service.

use std::{io, net::SocketAddr, time::Duration};

use http::{HeaderValue, Request, StatusCode, header};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio_util::either::Either;
use trireme_kinds::status::Status;
use trireme_transport::tcp::TcpConnection;

use super::node_client::{NodeError, NodeReach, is_allowed};
use crate::{
    http::body::{empty, read_start},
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

    async fn dial_pod(&self, node: &str, address: SocketAddr) -> Result<Connection, DialError> {
        let mut request = Request::new(empty());
        if let Ok(path) = format!("/dial/{}/{}", address.ip(), address.port()).parse() {
            *request.uri_mut() = path;
        }
        request.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        request.headers_mut().insert(header::UPGRADE, TUNNEL);
        let answer = self.node_agent(node).map_err(DialError::Node)?.send(request).await?;
        if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
            let why = read_start(answer.into_body()).await;
            return Err(DialError::Pod(String::from_utf8_lossy(&why).trim().to_owned()));
        }
        let upgraded = hyper::upgrade::on(answer).await.map_err(NodeError::from)?;
        Ok(Either::Left(TokioIo::new(upgraded)))
    }

    /// Connects to another port of a node than its agent's. The node itself writes its address, so it must not lead to a master, which
    /// may have services that trust their own machine.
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
