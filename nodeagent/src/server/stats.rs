//! The usage of the node, its pods and their volumes.

use std::{collections::HashMap, sync::Arc};

use axum::{
    extract::{RawQuery, State},
    response::{IntoResponse, Response},
};
use futures::future::join_all;
use http::{StatusCode, header};
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

use super::query::decode_query;
use crate::{
    context::AgentContext,
    node::usage_report,
    pod::model,
    stats,
    stats::{report::Report, sample::Detail, series},
    volume::usage::VolumeUsage,
};

const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(super) async fn summary(State(agent): State<Arc<AgentContext>>, RawQuery(query): RawQuery) -> Response {
    let query = decode_query(&query.unwrap_or_default());
    let is_short = query.iter().any(|(name, value)| name == "only_cpu_and_memory" && value == "true");
    let detail = if is_short { Detail::Memory } else { Detail::All };
    respond(&agent, detail, "application/json", |report| stats::summary::summary(report).to_string()).await
}

pub(super) async fn resource(State(agent): State<Arc<AgentContext>>) -> Response {
    respond(&agent, Detail::Memory, PROMETHEUS_TEXT, |report| series::resource(&report.sample)).await
}

pub(super) async fn cadvisor(State(agent): State<Arc<AgentContext>>) -> Response {
    respond(&agent, Detail::All, PROMETHEUS_TEXT, series::cadvisor).await
}

async fn respond(agent: &AgentContext, detail: Detail, content_type: &'static str, write: fn(&Report) -> String) -> Response {
    match usage_report::gather(agent, detail).await {
        Ok(report) => ([(header::CONTENT_TYPE, content_type)], write(&report)).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("Internal Error: {error}")).into_response(),
    }
}

/// A registry with `kubelet_volume_stats_*` for each mounted claim.
pub(super) async fn claim_metrics(agent: &AgentContext) -> Registry {
    let pods: Vec<_> = agent.pods.read().values().map(|pod| model::identity(pod)).collect();
    let volumes = join_all(pods.iter().map(|pod| agent.storage.persistent(&pod.uid))).await;
    let mut claims = HashMap::new();
    for (pod, volumes) in pods.iter().zip(volumes) {
        let labels = |claim| [("namespace", pod.namespace.clone()), ("persistentvolumeclaim", claim)];
        claims.extend(volumes.into_iter().filter_map(|volume| Some((labels(volume.claim.clone()?), volume))));
    }
    let mut registry = Registry::default();
    let mut add = |name: &str, help: &str, read: fn(&VolumeUsage) -> u64| {
        let family = Family::<[(&str, String); 2], Gauge>::default();
        for (labels, volume) in &claims {
            family.get_or_create(labels).set(i64::try_from(read(volume)).unwrap_or(i64::MAX));
        }
        registry.register(format!("kubelet_volume_stats_{name}"), help, family);
    };
    add("capacity_bytes", "The size of the volume", |volume| volume.capacity_bytes);
    add("available_bytes", "The free space of the volume", |volume| volume.available_bytes);
    add("used_bytes", "The used space of the volume", |volume| volume.used_bytes);
    add("inodes", "The total number of inodes in the volume", |volume| volume.inodes);
    add("inodes_free", "The free inodes of the volume", |volume| volume.inodes_free);
    add("inodes_used", "The used inodes of the volume", |volume| volume.inodes_used);
    registry
}
