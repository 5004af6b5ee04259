//! Tells load balancers whether this node forwards the traffic of Services: kube-proxy's port 10256
//! (`pkg/proxy/healthcheck/proxy_health.go`). `/livez` reports the rules. `/healthz` also fails for a node that is going away.
//! Also opens the port of `proxy_metrics.rs`.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use hyper::StatusCode;
use k8s_openapi::api::core::v1::Node;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;
use tokio_util::sync::DropGuard;
use trireme_primitives::clock::Clock;

use super::{
    health_server::{self, Response, json_response},
    proxy_metrics::ProxyMetrics,
};

const HEALTH_PORT: u16 = 10256;
const METRICS_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 10249);
/// How long the rules may be out of date.
const MAX_LAG: Duration = Duration::from_secs(60);
/// The cluster autoscaler sets it before it deletes a node.
const TO_BE_DELETED_TAINT: &str = "ToBeDeletedByClusterAutoscaler";

#[derive(Debug, Default)]
struct ProxyHealthState {
    /// When the rules were last set, as text.
    last_updated: Option<String>,
    failing_since: Option<Instant>,
    is_eligible: bool,
    metrics: ProxyMetrics,
}

pub struct NodeHealth {
    state: Arc<Mutex<ProxyHealthState>>,
    clock: Arc<dyn Clock>,
    servers: Vec<(SocketAddr, DropGuard)>,
    /// The ports that could not be opened. Each is logged once.
    failed_ports: BTreeSet<u16>,
}

impl NodeHealth {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { state: Arc::default(), clock, servers: Vec::new(), failed_ports: BTreeSet::new() }
    }

    pub fn note_node(&self, node: &Node) {
        let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
        let is_leaving = node.metadata.deletion_timestamp.is_some() || taints.any(|taint| taint.key == TO_BE_DELETED_TAINT);
        self.state.lock().is_eligible = !is_leaving;
    }

    pub fn note_success(&self, took: Duration) {
        let mut state = self.state.lock();
        state.metrics.observe_sync(took, &*self.clock);
        state.last_updated = Some(self.clock.now().to_string());
        state.failing_since = None;
    }

    pub fn note_failure(&self) {
        let mut state = self.state.lock();
        state.metrics.count_failed_sync();
        state.failing_since.get_or_insert_with(Instant::now);
    }

    /// Opens the health port at the node's addresses, and both ports on loopback. A port that another program has is tried again by
    /// the next call.
    pub async fn listen(&mut self, node_addresses: &[IpAddr]) {
        let addresses = node_addresses.iter().copied().chain([Ipv4Addr::LOCALHOST.into()]);
        let wanted: Vec<SocketAddr> =
            addresses.map(|address| SocketAddr::new(address, HEALTH_PORT)).chain([METRICS_ADDRESS]).collect();
        self.servers.retain(|(address, _)| wanted.contains(address));
        for address in wanted {
            if self.servers.iter().any(|(open, _)| *open == address) {
                continue;
            }
            let state = self.state.clone();
            let clock = self.clock.clone();
            let respond = move |path: &str| {
                let state = state.lock();
                if address == METRICS_ADDRESS { state.metrics.response(path) } else { state.response(path, &*clock) }
            };
            match health_server::serve(&[address.ip()], address.port(), respond).await {
                Ok(server) => self.servers.push((address, server)),
                Err(error) if self.failed_ports.insert(address.port()) => {
                    tracing::warn!(%address, %error, "failed to open a port for health checks or metrics; retrying");
                }
                Err(_) => {}
            }
        }
    }
}

impl ProxyHealthState {
    fn response(&self, path: &str, clock: &dyn Clock) -> Response {
        let is_healthy = self.last_updated.is_some() && self.failing_since.is_none_or(|since| since.elapsed() < MAX_LAG);
        let now = clock.now().to_string();
        // Rules that need no change are up to date, however old they are.
        let last_updated = if is_healthy { Some(&now) } else { self.last_updated.as_ref() };
        let mut body = json!({ "lastUpdated": last_updated, "currentTime": now, "healthy": is_healthy });
        let passes = match path {
            "/livez" => is_healthy,
            "/healthz" => {
                body["nodeEligible"] = self.is_eligible.into();
                is_healthy && self.is_eligible
            }
            _ => return json_response(StatusCode::NOT_FOUND, json!({ "paths": ["/healthz", "/livez"] }).to_string()),
        };
        let status = if passes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        self.metrics.count_health_check(path, status);
        json_response(status, body.to_string())
    }
}

#[cfg(test)]
mod tests {
    use trireme_primitives::clock::SystemClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_is_healthy_while_its_rules_are_current_and_it_is_not_leaving() {
        let health = NodeHealth::new(Arc::new(SystemClock));
        let codes = || ["/livez", "/healthz"].map(|path| health.state.lock().response(path, &SystemClock).status().as_u16());
        health.note_node(&Node::default());
        assert_eq!(codes(), [503, 503], "no rules yet");
        health.note_success(Duration::ZERO);
        health.note_failure();
        assert_eq!(codes(), [200, 200], "one failure");
        tokio::time::advance(MAX_LAG).await;
        health.note_failure();
        assert_eq!(codes(), [503, 503]);
        health.note_success(Duration::ZERO);
        let leaving = json!({ "spec": { "taints": [{ "key": TO_BE_DELETED_TAINT, "effect": "NoSchedule" }] } });
        health.note_node(&serde_json::from_value(leaving).unwrap());
        assert_eq!(codes(), [200, 503]);
    }
}
