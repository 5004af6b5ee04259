//! Chooses the server behind a Service for a connection from a master.

use std::net::{IpAddr, SocketAddr};

use futures::TryFutureExt;
use http::Uri;
use rand::seq::SliceRandom;
use serde_json::Value;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use trireme_kinds::{names::BuiltIn, status::Status};
use trireme_schema::json::Json;

use super::{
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
    /// The host and the port of this URL.
    Host(Uri),
}

impl Server {
    /// The address of the pod that is tried first.
    pub fn pod_address(&self) -> Option<SocketAddr> {
        if let Self::Pods(pods) = self { pods.first().map(Destination::address) } else { None }
    }
}

impl Outbound {
    /// For a `ServiceReference` in an object that only administrators write. So the Service may also be an ExternalName.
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
        let service = service.filter(|service| service.at("spec.type") == "ExternalName");
        let url = service.and_then(|service| format!("https://{}:{port}", service.at("spec.externalName").text()).parse().ok());
        url.map(Server::Host).ok_or(without_pod)
    }

    pub async fn connect_securely(&self, server: &Server, tls: &TlsConnector, server_name: &str) -> Result<Connected, BoxError> {
        let (pod, stream) = match server {
            Server::Pods(pods) => {
                let dial = |position: usize| self.dial(&pods[position]).map_ok(move |stream| (position, stream));
                let (position, stream) = first_to_connect(0..pods.len(), dial).await.ok_or("the Service has no pod")??;
                (Some(pods[position].address()), stream)
            }
            Server::Host(url) => (None, Either::Right(exchange::dial(&self.webhooks, url).await?)),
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
        let services = self.objects.resource(BuiltIn::Services).ok_or_else(Status::unknown_path)?;
        let service = self.objects.cache(services)?.object(&format!("{namespace}/{name}"));
        let service = service.ok_or_else(|| Status::not_found(services, name))?.value();
        let port = port_name(&service, name, port)?;
        let mut slices = self.objects.slices_of(namespace, name)?;
        self.shuffle(&mut slices);
        let mut pods = Vec::new();
        let mut nodes = Vec::new();
        for slice in slices {
            let slice = slice.value();
            let Some(port) = port_number(&slice, &port) else { continue };
            let mut endpoints: Vec<&Value> = slice["endpoints"].as_array().into_iter().flatten().collect();
            self.shuffle(&mut endpoints);
            // An endpoint that does not say so is ready.
            let ready =
                endpoints.into_iter().filter(|endpoint| endpoint.pointer("/conditions/ready") != Some(&Value::Bool(false)));
            for endpoint in ready {
                let Some((node, address)) = self.pod_of_endpoint(namespace, endpoint, port) else { continue };
                if !nodes.contains(&node) {
                    nodes.push(node.clone());
                    pods.push(Destination::Pod { node, address });
                }
                if pods.len() == limit {
                    return Ok(pods);
                }
            }
        }
        if pods.is_empty() {
            return Err(Status::unavailable(format!("no endpoints available for service \"{name}\"")));
        }
        Ok(pods)
    }

    fn shuffle<T>(&self, items: &mut [T]) {
        items.shuffle(&mut *self.objects.random());
    }

    /// The node and the address of the pod behind an endpoint. `None` if the endpoint has another address than that pod: an
    /// EndpointSlice of a user could name any server.
    fn pod_of_endpoint(&self, namespace: &str, endpoint: &Value, port: u16) -> Option<(String, SocketAddr)> {
        let address: IpAddr = endpoint.pointer("/addresses/0")?.as_str()?.parse().ok()?;
        let name = endpoint.pointer("/targetRef/name")?.as_str()?;
        let pod = self.objects.cached(BuiltIn::Pods, &format!("{namespace}/{name}"))?.value();
        let addresses = pod.pointer("/status/podIPs")?.as_array()?;
        let has_address = addresses.iter().any(|own| own["ip"].as_str().and_then(|ip| ip.parse().ok()) == Some(address));
        let node = pod.pointer("/spec/nodeName")?.as_str()?.to_owned();
        has_address.then_some((node, SocketAddr::new(address, port)))
    }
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
