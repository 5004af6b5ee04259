//! The pods that this agent runs, and its own metrics.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, atomic::Ordering},
};

use axum::{
    extract::State,
    response::{IntoResponse, Response},
};
use http::{StatusCode, header};
use k8s_openapi::api::core::v1::Pod;
use prometheus_client::{
    encoding::text::encode,
    metrics::{
        counter::ConstCounter,
        family::Family,
        gauge::{ConstGauge, Gauge},
    },
    registry::Registry,
};
use serde_json::{Value, json};
use trireme_containers::runtime::{ContainerState, ContainerStatus, PodIdentity};
use trireme_transport::certificates::{Certificate, renew};

use super::stats::claim_metrics;
use crate::{config::NodeAgentConfig, context::AgentContext};

pub(super) async fn pods(State(agent): State<Arc<AgentContext>>) -> Response {
    let items: Vec<Arc<Pod>> = agent.pods.read().values().cloned().collect();
    let items: Vec<&Pod> = items.iter().map(AsRef::as_ref).collect();
    pod_list(&json!(items))
}

/// What runs according to the runtime, even if the API does not know it.
pub(super) async fn running_pods(State(agent): State<Arc<AgentContext>>) -> Response {
    let containers = match agent.runtime.list_containers().await {
        Ok(containers) => containers,
        Err(error) => return (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    };
    let mut pods: BTreeMap<&PodIdentity, Vec<Value>> = BTreeMap::new();
    for container in containers.iter().filter(|container| container.state == ContainerState::Running) {
        pods.entry(&container.pod).or_default().push(json!({ "name": container.name, "image": container.image }));
    }
    let item = |(pod, containers)| json!({ "metadata": pod, "spec": { "containers": containers }, "status": {} });
    pod_list(&pods.into_iter().map(item).collect())
}

fn pod_list(items: &Value) -> Response {
    let list = json!({ "kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": items });
    ([("content-type", "application/json")], list.to_string()).into_response()
}

pub(super) async fn metrics(State(agent): State<Arc<AgentContext>>) -> Response {
    let containers = agent.runtime.list_containers().await.unwrap_or_default();
    let running: Vec<&ContainerStatus> =
        containers.iter().filter(|container| container.state == ContainerState::Running).collect();
    let pods: HashSet<&str> = running.iter().map(|container| container.pod.uid.as_str()).collect();
    let mut registry = claim_metrics(&agent).await;
    add_gauge(&mut registry, "kubelet_running_pods", "Number of pods that have a running container", pods.len());
    add_gauge(&mut registry, "kubelet_running_containers", "Number of containers currently running", running.len());
    add_gauge(
        &mut registry,
        "kubelet_desired_pods",
        "The number of pods the kubelet is being instructed to run",
        agent.pods.read().len(),
    );
    agent.counters.register(&mut registry);
    let NodeAgentConfig { name, kubelet_version, .. } = &agent.config;
    add_labels(&mut registry, "kubelet_node_name", "The name of the node", [("node", name)]);
    let help = "The version of Kubernetes that this agent is compatible with";
    add_labels(&mut registry, "kubernetes_build_info", help, [("git_version", kubelet_version)]);
    add_certificate(&mut registry, &agent).await;
    let Some(more) = &agent.config.more_metrics else { return respond(&registry) };
    for (name, help, value) in more.counters().await {
        registry.register(name, help, ConstCounter::new(value));
    }
    respond_after(more.text().await, &registry)
}

fn add_gauge(registry: &mut Registry, name: &str, help: &str, value: usize) {
    let gauge: Gauge = Gauge::default();
    gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
    registry.register(name, help, gauge);
}

pub(super) async fn probes(State(agent): State<Arc<AgentContext>>) -> Response {
    let mut registry = Registry::default();
    agent.counters.register_probes(&mut registry);
    respond(&registry)
}

/// `/healthz` has one check: that the agent responds.
pub(super) async fn health_checks() -> Response {
    let mut registry = Registry::default();
    add_labels(&mut registry, "kubernetes_healthcheck", "1 if the health check passes", [("name", "ping"), ("type", "healthz")]);
    respond(&registry)
}

/// A metric that is always 1.
fn add_labels<const COUNT: usize>(registry: &mut Registry, name: &str, help: &str, labels: [(&'static str, &str); COUNT]) {
    let family = Family::<_, Gauge>::default();
    family.get_or_create(&labels.map(|(name, value)| (name, value.to_owned()))).set(1);
    registry.register(name, help, family);
}

/// A node has one certificate as a client and as a server.
async fn add_certificate(registry: &mut Registry, agent: &AgentContext) {
    let Some(path) = &agent.config.certificate_file else { return };
    if let Some(certificate) = tokio::fs::read_to_string(path).await.ok().and_then(|pem| Certificate::parse(&pem).ok()) {
        for name in ["kubelet_certificate_manager_client_ttl_seconds", "kubelet_certificate_manager_server_ttl_seconds"] {
            registry.register(
                name,
                "Time until the certificate expires",
                ConstGauge::new(certificate.left_seconds(agent.clock.now())),
            );
        }
    }
    for name in ["kubelet_certificate_manager_client_expiration_renew_errors", "kubelet_server_expiration_renew_errors"] {
        registry.register(
            name,
            "Number of failed certificate renewals",
            ConstGauge::new(renew::FAILURES.load(Ordering::Relaxed)),
        );
    }
}

fn respond(registry: &Registry) -> Response {
    respond_after(String::new(), registry)
}

fn respond_after(mut text: String, registry: &Registry) -> Response {
    match encode(&mut text, registry) {
        Ok(()) => ([(header::CONTENT_TYPE, "application/openmetrics-text; version=1.0.0; charset=utf-8")], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
