//! Chooses the server behind a Service for a connection from a master.

use std::net::{IpAddr, SocketAddr};

use futures::TryFutureExt;
use http::Uri;
use rand::seq::SliceRandom;
use serde_json::Value;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use trireme_kinds::{names::BuiltIn, status::Status};
use trireme_primitives::ip_cidr::IpCidr;
use trireme_schema::{json::Json, projection::Projection};

use super::{
    node_client::{NodeReach, is_allowed},
    pod_dialer::Destination,
    webhook::{
        connections::{Connected, first_to_connect},
        exchange,
    },
};
use crate::{http::body::BoxError, outbound::Outbound};

/// How many pods of a Service one call tries.
const MAX_TRIED_PODS: usize = 3;

/// Where a webhook or an aggregated API is.
pub enum Server {
    /// In the order in which to try them. Each is on another node, because a pod is reached through its node's agent.
    Pods(Vec<Destination>),
    /// The host and the port of a webhook's URL, which may be behind a proxy.
    Host(Uri),
    /// The host and the port of this URL, to which a Service without pods leads.
    External(Uri),
}

impl Server {
    /// The address of the endpoint that is tried first.
    pub fn pod_address(&self) -> Option<SocketAddr> {
        match self {
            Self::Pods(pods) => pods.first().map(Destination::address),
            Self::External(url) => url.authority()?.as_str().parse().ok(),
            Self::Host(_) => None,
        }
    }
}

impl Outbound {
    /// For a `ServiceReference` in an object that only administrators write. So the Service may also be an ExternalName, or have
    /// endpoints that name no pod.
    ///
    /// # Errors
    /// As [`Outbound::pod_of_service`].
    pub fn server_of_service(&self, reference: &Value) -> Result<Server, Status> {
        let namespace = reference["namespace"].text();
        let name = reference["name"].text();
        let port = reference["port"].to_string();
        let without_pod = match self.pods_of_service(namespace, name, &port, MAX_TRIED_PODS) {
            Ok(pods) => return Ok(Server::Pods(pods)),
            Err(status) => status,
        };
        let service = self.objects.cached(BuiltIn::Services, &format!("{namespace}/{name}")).map(|service| service.value());
        let service = service.unwrap_or_default();
        if service.at("spec.type") == "ExternalName" {
            return external_server(&format!("{}:{port}", service.at("spec.externalName").text())).ok_or(without_pod);
        }
        let endpoints = self.ready_endpoints(namespace, name, &port)?;
        let usable = endpoints.iter().find(|it| it.pod_name.is_none() && is_allowed(it.address.ip(), NodeReach::Network));
        let Some(&ReadyEndpoint { address, .. }) = usable else { return Err(without_pod) };
        match self.node_of_pod_address(address.ip()) {
            Some(node) => Ok(Server::Pods(vec![Destination::Pod { node, address }])),
            None => external_server(&address.to_string()).ok_or(without_pod),
        }
    }

    fn node_of_pod_address(&self, address: IpAddr) -> Option<String> {
        let ranges = Projection::new(["spec.podCIDRs"]);
        let has_address = |range: &str| range.parse::<IpCidr>().is_ok_and(|range| range.contains(address));
        let nodes = self.objects.all_cached(BuiltIn::Nodes, None);
        let node =
            nodes.iter().find(|node| ranges.parse(&node.json).unwrap_or_default().at("spec.podCIDRs").texts().any(has_address));
        node.map(|node| node.name().to_owned())
    }

    pub async fn connect_securely(&self, server: &Server, tls: &TlsConnector, server_name: &str) -> Result<Connected, BoxError> {
        let (pod, stream) = match server {
            Server::Pods(pods) => {
                let dial = |position: usize| self.dial_extension(&pods[position]).map_ok(move |stream| (position, stream));
                let (position, stream) = first_to_connect(0..pods.len(), dial).await.ok_or("the Service has no pod")??;
                (Some(pods[position].address()), stream)
            }
            Server::Host(url) => (None, Either::Left(Either::Right(exchange::dial(&self.webhooks, url).await?))),
            Server::External(url) => {
                (server.pod_address(), Either::Left(Either::Right(exchange::dial_directly(&self.webhooks, url).await?)))
            }
        };
        Ok(Connected { pod, sender: exchange::start_tls(stream, tls, server_name).await? })
    }

    /// A random ready pod of a Service. `port` is the name or the number of the Service's port.
    ///
    /// # Errors
    /// 404 for an unknown Service, 503 when it has no such port or pod.
    pub fn pod_of_service(&self, namespace: &str, name: &str, port: &str) -> Result<Destination, Status> {
        self.pods_of_service(namespace, name, port, 1).map(|mut pods| pods.swap_remove(0))
    }

    /// At least one and at most `limit` random ready pods, each on another node.
    fn pods_of_service(&self, namespace: &str, name: &str, port: &str, limit: usize) -> Result<Vec<Destination>, Status> {
        let mut pods = Vec::new();
        let mut nodes = Vec::new();
        for endpoint in self.ready_endpoints(namespace, name, port)? {
            let Some(node) = self.node_of_endpoint(namespace, &endpoint).filter(|node| !nodes.contains(node)) else { continue };
            nodes.push(node.clone());
            pods.push(Destination::Pod { node, address: endpoint.address });
            if pods.len() == limit {
                break;
            }
        }
        if pods.is_empty() {
            return Err(Status::unavailable(format!("no endpoints available for service \"{name}\"")));
        }
        Ok(pods)
    }

    /// In random order.
    fn ready_endpoints(&self, namespace: &str, name: &str, port: &str) -> Result<Vec<ReadyEndpoint>, Status> {
        let services = self.objects.resource(BuiltIn::Services).ok_or_else(Status::unknown_path)?;
        let service = self.objects.cache(services)?.object(&format!("{namespace}/{name}"));
        let service = service.ok_or_else(|| Status::not_found(services, name))?.value();
        let port = port_name(&service, name, port)?;
        let mut ready = Vec::new();
        for slice in self.objects.slices_of(namespace, name)? {
            let slice = slice.value();
            let Some(port) = port_number(&slice, &port) else { continue };
            // An endpoint that does not say so is ready.
            for endpoint in slice["endpoints"].items().iter().filter(|endpoint| endpoint.at("conditions.ready") != false) {
                let Ok(address) = endpoint["addresses"][0].text().parse() else { continue };
                let pod_name = endpoint.at("targetRef.name").as_str().map(str::to_owned);
                ready.push(ReadyEndpoint { address: SocketAddr::new(address, port), pod_name });
            }
        }
        ready.shuffle(&mut *self.objects.random());
        Ok(ready)
    }

    /// The node of the pod behind an endpoint. `None` if the endpoint has another address than that pod: an EndpointSlice of a
    /// user could name any server.
    fn node_of_endpoint(&self, namespace: &str, endpoint: &ReadyEndpoint) -> Option<String> {
        let pod = self.objects.cached(BuiltIn::Pods, &format!("{namespace}/{}", endpoint.pod_name.as_ref()?))?.value();
        let has_address = pod.at("status.podIPs").items().iter().any(|own| own["ip"].text().parse() == Ok(endpoint.address.ip()));
        if !has_address {
            return None;
        }
        pod.at("spec.nodeName").as_str().map(str::to_owned)
    }
}

struct ReadyEndpoint {
    address: SocketAddr,
    pod_name: Option<String>,
}

/// The name of the Service's port with this name or number. A Service with one port may leave its name out.
pub fn port_name(service: &Value, name: &str, port: &str) -> Result<String, Status> {
    let Ok(number) = port.parse::<i64>() else { return Ok(port.to_owned()) };
    let mut ports = service.pointer("/spec/ports").and_then(Value::as_array).into_iter().flatten();
    let found = ports.find(|port| port["port"] == number);
    let found = found.ok_or_else(|| Status::unavailable(format!("no service port {number} found for service \"{name}\"")))?;
    Ok(found["name"].as_str().unwrap_or_default().to_owned())
}

fn port_number(slice: &Value, name: &str) -> Option<u16> {
    let mut ports = slice["ports"].as_array()?.iter();
    let found = ports.find(|port| port["name"].as_str().unwrap_or_default() == name)?;
    found["port"].as_u64().and_then(|port| u16::try_from(port).ok())
}

fn external_server(host: &str) -> Option<Server> {
    format!("https://{host}").parse().ok().map(Server::External)
}
