//! `nodes/proxy`, `services/proxy` and `pods/proxy`: HTTP requests through the API server.

use std::net::SocketAddr;

use http::Response;
use serde_json::Value;
use trireme_kinds::status::Status;

use super::{handler::authorize_create, pod::read};
use crate::{
    ApiServer,
    http::{
        body::{RequestBody, ResponseBody},
        stream_request::StreamRequest,
    },
    outbound::{
        pod_dialer::Destination,
        proxy::forward::{Backend, Scheme, forward, unreachable},
    },
};

/// Passes a request on to the agent of a node, or to another port of the node.
///
/// # Errors
/// 400 for an invalid name, 403, 404 for an unknown node, and the errors of [`forward`].
pub async fn node(server: &ApiServer, request: StreamRequest, body: RequestBody) -> Result<Response<ResponseBody>, Status> {
    let target = ProxyTarget::parse("node", &request)?;
    // The agent runs commands for clients that ask for an upgrade.
    if request.is_upgrade() {
        authorize_create(server, &request).await?;
    }
    server.objects.catch_up().await?;
    let agent = server.outbound.node_agent(&target.name)?;
    let port = match target.port.as_str() {
        "" => agent.address.port(),
        port => port.parse().map_err(|_| unknown_port(port))?,
    };
    let backend = if port == agent.address.port() {
        Backend::Agent(agent)
    } else {
        // Otherwise a node could lead the request to any machine that the masters reach.
        agent.verify_address().await.map_err(unreachable)?;
        let address = SocketAddr::new(agent.address.ip(), port);
        Backend::Server { scheme: target.scheme, destination: Destination::Server(address) }
    };
    forward(&server.outbound, request, body, backend).await
}

/// Passes a request on to a pod of a Service.
///
/// # Errors
/// 400 for an invalid name, 404 for an unknown Service, 503 for one without such a port or without pods, and the errors of
/// [`forward`].
pub async fn service(server: &ApiServer, request: StreamRequest, body: RequestBody) -> Result<Response<ResponseBody>, Status> {
    let target = ProxyTarget::parse("service", &request)?;
    server.objects.catch_up().await?;
    let destination = server.outbound.pod_of_service(request.namespace(), &target.name, &target.port)?;
    forward(&server.outbound, request, body, Backend::Server { scheme: target.scheme, destination }).await
}

/// Passes a request on to a pod.
///
/// # Errors
/// 400 for an invalid name and for a pod without an address, 404 for an unknown pod, and the errors of [`forward`].
pub async fn pod(server: &ApiServer, request: StreamRequest, body: RequestBody) -> Result<Response<ResponseBody>, Status> {
    let target = ProxyTarget::parse("pod", &request)?;
    let pod = read(server, &request, &target.name).await?;
    let destination = Destination::of_pod(&pod, port_of_pod(&pod, &target)?)?;
    forward(&server.outbound, request, body, Backend::Server { scheme: target.scheme, destination }).await
}

/// The name in the path: `web`, `web:80` or `https:web:443`.
struct ProxyTarget {
    scheme: Scheme,
    name: String,
    /// A number, a name, or empty.
    port: String,
}

impl ProxyTarget {
    fn parse(kind: &str, request: &StreamRequest) -> Result<Self, Status> {
        request.refuse_dry_run()?;
        let text = request.name();
        let (scheme, name, port) = match text.split(':').collect::<Vec<_>>().as_slice() {
            [name] => ("", *name, ""),
            [name, port] => ("", *name, *port),
            [scheme, name, port] => (*scheme, *name, *port),
            _ => ("", "", ""),
        };
        let scheme = match scheme {
            "" | "http" if !name.is_empty() => Scheme::Http,
            "https" if !name.is_empty() => Scheme::Https,
            _ => return Err(Status::bad_request(format!("invalid {kind} request \"{text}\""))),
        };
        Ok(Self { scheme, name: name.to_owned(), port: port.to_owned() })
    }
}

/// The port with the given number or name. Without one, the first port of the pod, or else the scheme's default port.
fn port_of_pod(pod: &Value, target: &ProxyTarget) -> Result<u16, Status> {
    if let Ok(number) = target.port.parse() {
        return Ok(number);
    }
    let containers = pod.pointer("/spec/containers").and_then(Value::as_array).into_iter().flatten();
    let mut ports = containers.filter_map(|container| container["ports"].as_array()).flatten();
    let found = ports.find(|port| target.port.is_empty() || port["name"] == target.port.as_str());
    let number = found.and_then(|port| port["containerPort"].as_u64()).and_then(|port| u16::try_from(port).ok());
    match (number, target.scheme) {
        (Some(number), _) => Ok(number),
        (None, _) if !target.port.is_empty() => Err(unknown_port(&target.port)),
        (None, Scheme::Http) => Ok(80),
        (None, Scheme::Https) => Ok(443),
    }
}

fn unknown_port(port: &str) -> Status {
    unreachable(format!("unknown port tcp/{port}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_port_has_a_number_or_a_name() {
        let pod = json!({ "spec": { "containers": [
            { "name": "a" },
            { "name": "b", "ports": [{ "containerPort": 8080 }, { "containerPort": 9090, "name": "metrics" }] },
        ] } });
        let port = |pod: &Value, scheme, port: &str| {
            port_of_pod(pod, &ProxyTarget { scheme, name: String::new(), port: port.to_owned() }).map_err(|status| status.code)
        };
        for (name, expected) in [("", Ok(8080)), ("metrics", Ok(9090)), ("81", Ok(81)), ("web", Err(503)), ("70000", Err(503))] {
            assert_eq!(port(&pod, Scheme::Http, name), expected, "{name}");
        }
        assert_eq!(port(&json!({}), Scheme::Http, ""), Ok(80));
        assert_eq!(port(&json!({}), Scheme::Https, ""), Ok(443));
    }
}
