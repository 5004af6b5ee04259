//! Finds the agent of a node by its Node object.

use std::net::{IpAddr, SocketAddr};

use http::{Request, Response};
use hyper::body::Incoming;
use serde_json::Value;
use trireme_kinds::{names::BuiltIn, status::Status};

use super::node_client::{AgentKind, NodeClient, NodeError};
use crate::{http::body::RequestBody, objects::endpoints::parse_address, outbound::Outbound};

/// The port of an agent whose Node has none.
const DEFAULT_PORT: u16 = 10250;

pub struct NodeAgent<'a> {
    client: &'a NodeClient,
    node: String,
    pub kind: AgentKind,
    pub address: SocketAddr,
    /// Whether the node claims the address of a master's API server.
    is_master: bool,
}

impl NodeAgent<'_> {
    /// Sends a request to the agent. Its response can be an upgrade.
    ///
    /// # Errors
    /// When the agent does not respond, or another server has its address.
    pub async fn send(&self, request: Request<RequestBody>) -> Result<Response<Incoming>, NodeError> {
        if self.is_master {
            return Err(NodeError::Address);
        }
        self.client.send(&self.node, self.kind, self.address, request).await
    }

    /// Checks that the node really has its address: its agent responds there, with the node's certificate.
    ///
    /// # Errors
    /// As [`NodeAgent::send`].
    pub async fn verify_address(&self) -> Result<(), NodeError> {
        if self.is_master {
            return Err(NodeError::Address);
        }
        self.client.connect(&self.node, self.kind, self.address).await.map(drop)
    }
}

impl Outbound {
    /// The agent of a node.
    ///
    /// # Errors
    /// 404 for an unknown node, 500 when its address is not known.
    pub fn node_agent(&self, name: &str) -> Result<NodeAgent<'_>, Status> {
        let nodes = self.objects.resource(BuiltIn::Nodes).ok_or_else(Status::unknown_path)?;
        let node = self.objects.cache(nodes)?.object(name).ok_or_else(|| Status::not_found(nodes, name))?.value();
        let address = agent_address(&node)
            .ok_or_else(|| Status::internal(format!("Internal error occurred: the address of node \"{name}\" is not known")))?;
        let client = self
            .node_client
            .as_ref()
            .ok_or_else(|| Status::internal("Internal error occurred: this server has no certificate for node agents"))?;
        let is_master = self.objects.masters().contains(&address);
        Ok(NodeAgent { client, node: name.to_owned(), kind: AgentKind::from_node(&node), address, is_master })
    }
}

/// The address of the agent in its Node object.
pub fn agent_address(node: &Value) -> Option<SocketAddr> {
    let addresses = node.pointer("/status/addresses")?.as_array()?;
    let of_type = |wanted: &str| -> Option<IpAddr> {
        let mut matching = addresses.iter().filter(|address| address["type"] == wanted);
        matching.find_map(|address| parse_address(&address["address"]))
    };
    let address = of_type("InternalIP").or_else(|| of_type("ExternalIP"))?;
    let port = node.pointer("/status/daemonEndpoints/kubeletEndpoint/Port").and_then(Value::as_u64);
    let port = port.and_then(|port| u16::try_from(port).ok()).filter(|port| *port != 0);
    Some(SocketAddr::new(address, port.unwrap_or(DEFAULT_PORT)))
}
