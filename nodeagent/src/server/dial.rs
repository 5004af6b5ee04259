//! `GET /dial/{address}/{port}`: a plain TCP connection to a pod of this node. Masters use it to reach pods, because they are not
//! part of the pod network.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use axum::{
    Extension,
    body::Body,
    extract::{Path, Request, State},
    response::Response,
};
use http::StatusCode;
use k8s_openapi::api::core::v1::{Pod, PodIP};
use tokio::time::timeout;
use trireme_containers::runtime::{PodIdentity, RuntimeError, SandboxState};
use trireme_transport::{
    splice::splice,
    streams::upgrade::{Refusal, asks_for, refuse, switching_protocols, upgraded},
    tcp::TcpConnection,
};

use super::{host_listeners, open_streams::OpenStreams};
use crate::{context::AgentContext, pod::model};

const PROTOCOL: &str = "trireme-tcp";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error("{address}:{port} does not belong to a pod of this node")]
    NotAPod { address: IpAddr, port: u16 },
    #[error("failed to connect to {address}:{port}: {cause}")]
    Connect { address: IpAddr, port: u16, cause: io::Error },
}

pub(super) async fn dial(
    State(agent): State<Arc<AgentContext>>,
    Path((address, port)): Path<(IpAddr, u16)>,
    Extension(streams): Extension<OpenStreams>,
    mut request: Request,
) -> Response {
    let response: Result<Response, Refusal> = async {
        if !asks_for(request.headers(), PROTOCOL) {
            return Err(refuse(StatusCode::BAD_REQUEST, "Upgrade request required"));
        }
        let slot = streams.for_master()?;
        let pod = connect(&agent, address, port).await.map_err(|error| refuse(StatusCode::BAD_GATEWAY, error.to_string()))?;
        let upgrade = hyper::upgrade::on(&mut request);
        let shutdown = slot.shutdown.clone();
        let connection = async move { splice(upgraded(upgrade).await?, pod).await };
        let path = request.uri().path().to_owned();
        slot.spawn(path, async move { shutdown.run_until_cancelled(connection).await.unwrap_or(Ok(())) });
        Ok(switching_protocols(PROTOCOL).map(|()| Body::empty()))
    }
    .await;
    response.unwrap_or_else(|refusal| refusal.map(Body::from))
}

async fn connect(agent: &AgentContext, address: IpAddr, port: u16) -> Result<TcpConnection, DialError> {
    let is_own = if agent.facts.node_ips.contains(&address) {
        let is_declared = agent.pods.read().values().any(|pod| is_declared_on_host(pod, port));
        is_declared || host_listeners::belong_to_pods(agent, port).await
    } else {
        belongs_to_pod(agent, address).await?
    };
    if !is_own {
        return Err(DialError::NotAPod { address, port });
    }
    let connected = timeout(CONNECT_TIMEOUT, TcpConnection::connect((address, port))).await;
    connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|cause| DialError::Connect { address, port, cause })
}

/// The pods whose addresses, as their status lists them, satisfy `is_wanted`. Pods on the node's network are left out, because
/// some runtimes report the node's addresses for them.
fn pods_with_addresses(agent: &AgentContext, is_wanted: impl Fn(&[PodIP]) -> bool) -> Vec<PodIdentity> {
    let mut found = Vec::new();
    for pod in agent.pods.read().values() {
        let addresses = pod.status.as_ref().and_then(|status| status.pod_ips.as_deref()).unwrap_or_default();
        if !model::host_network(pod) && is_wanted(addresses) {
            found.push(model::identity(pod));
        }
    }
    found
}

/// Whether the runtime gave the address to a running pod. Asking the runtime about every pod is slow, so the pods' statuses
/// select the candidates.
async fn belongs_to_pod(agent: &AgentContext, address: IpAddr) -> Result<bool, RuntimeError> {
    let mut pods = pods_with_addresses(agent, |addresses| addresses.iter().any(|own| own.ip.parse() == Ok(address)));
    // The masters may know a new pod's address before this agent sees it in the status.
    pods.extend(pods_with_addresses(agent, <[PodIP]>::is_empty));
    for pod in &pods {
        let (sandboxes, _) = agent.runtime.pod_state(pod).await?;
        if sandboxes.iter().any(|sandbox| sandbox.state == SandboxState::Ready && sandbox.addresses.contains(&address)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a pod on the node's network says that it uses this port. Other ports of the node may belong to the node's own
/// services, which may trust connections from the node.
fn is_declared_on_host(pod: &Pod, port: u16) -> bool {
    model::host_network(pod) && model::tcp_ports(pod).contains(&port)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_declared_ports_of_pods_on_the_nodes_network_count() {
        let pod = |host_network: bool, protocol: &str| {
            let ports = json!([{ "containerPort": 8443, "protocol": protocol }]);
            let spec = json!({ "hostNetwork": host_network, "containers": [{ "name": "c", "ports": ports }] });
            serde_json::from_value::<Pod>(json!({ "metadata": {}, "spec": spec })).unwrap()
        };
        assert!(is_declared_on_host(&pod(true, "TCP"), 8443));
        assert!(!is_declared_on_host(&pod(true, "TCP"), 10250), "another port");
        assert!(!is_declared_on_host(&pod(true, "UDP"), 8443), "another protocol");
        assert!(!is_declared_on_host(&pod(false, "TCP"), 8443), "a pod with a network of its own");
    }
}
