//! Finds the agent of a node by its Node object.

use std::net::{IpAddr, SocketAddr};

use http::{Request, Response};
use hyper::body::Incoming;
use serde_json::Value;
use trireme_kinds::status::Status;

use crate::{
    ApiServer,
    body::RequestBody,
    node_client::{NodeClient, NodeError},
};

/// The port of an agent whose Node has none.
const DEFAULT_PORT: u16 = 10250;

pub struct NodeAgent<'a> {
    client: &'a NodeClient,
    node: String,
    pub address: SocketAddr,
    /// Whether the node claims the address of a master's API server.
    is_master: bool,
}

impl NodeAgent<'_> {
    /// Sends a request to the agent. Its answer can be an upgrade.
    ///
    /// # Errors
    /// When the agent does not answer, or another server has its address.
    pub async fn send(&self, request: Request<RequestBody>) -> Result<Response<Incoming>, NodeError> {
        if self.is_master {
            return Err(NodeError::Address);
        }
        self.client.send(&self.node, self.address, request).await
    }

    /// Checks that the node really has its address: its agent answers there, with the node's certificate.
    ///
    /// # Errors
    /// As [`NodeAgent::send`].
    pub async fn verify_address(&self) -> Result<(), NodeError> {
        if self.is_master {
            return Err(NodeError::Address);
        }
        self.client.connect(&self.node, self.address).await.map(drop)
    }
}

impl ApiServer {
    /// The agent of a node.
    ///
    /// # Errors
    /// 404 for an unknown node, 500 when its address is not known.
    pub(crate) fn node_agent(&self, name: &str) -> Result<NodeAgent<'_>, Status> {
        let nodes = self.builtin.get("", "v1", "nodes").ok_or_else(Status::unknown_path)?;
        let node = self.cache(nodes)?.object(name).ok_or_else(|| Status::not_found(nodes, name))?;
        let unknown = || Status::internal(format!("Internal error occurred: the address of node \"{name}\" is not known"));
        let address = agent_address(&node.value()).ok_or_else(unknown)?;
        let client = self
            .node_client
            .as_ref()
            .ok_or_else(|| Status::internal("Internal error occurred: this server has no certificate for node agents"))?;
        Ok(NodeAgent { client, node: name.to_owned(), address, is_master: self.masters().contains(&address) })
    }

    /// The addresses of all API servers, except those that only this machine can reach.
    pub(crate) fn masters(&self) -> Vec<SocketAddr> {
        let endpoints = self.cached("", "v1", "endpoints", "default/kubernetes").map(|endpoints| endpoints.value());
        let subsets = endpoints.as_ref().and_then(|endpoints| endpoints["subsets"].as_array()).into_iter().flatten();
        let addresses = subsets.flat_map(|subset| {
            let port = subset.pointer("/ports/0/port").and_then(Value::as_u64).and_then(|port| u16::try_from(port).ok());
            let addresses = subset["addresses"].as_array().into_iter().flatten();
            addresses.filter_map(move |address| Some(SocketAddr::new(parse_address(&address["ip"])?, port?)))
        });
        addresses.collect()
    }
}

/// Every address has one form here, so that `::ffff:192.0.2.1` does not pass for another server than `192.0.2.1`.
fn parse_address(text: &Value) -> Option<IpAddr> {
    text.as_str()?.parse().ok().map(|address: IpAddr| address.to_canonical())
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
