//! `GET /podMetrics?metric=…&selector=…&uids=a,b`: one custom metric of some pods. The response has a result for each uid, in
//! order.

use std::{collections::HashMap, sync::Arc, time::Duration};

use axum::{
    BoxError, Extension,
    extract::{RawQuery, State},
};
use futures::future::join_all;
use http::StatusCode;
use trireme_containers::runtime::RuntimeKind;
use trireme_primitives::selector::LabelSelector;

use super::query::decode_query;
use crate::{
    context::AgentContext,
    pod::{model, observed::ObservedPod},
    pod_metrics::{Metric, Sample, ScrapeTarget, Scraper},
};

/// Shorter than a master waits, so that a slow pod does not hide the others.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(3);
const PODS_LIMIT: usize = 250;

pub(super) async fn pod_metrics(
    State(agent): State<Arc<AgentContext>>,
    Extension(scraper): Extension<Arc<Scraper>>,
    RawQuery(query): RawQuery,
) -> Result<String, StatusCode> {
    let query: HashMap<String, String> = decode_query(&query.unwrap_or_default()).into_iter().collect();
    let parameter = |name: &str| query.get(name).ok_or(StatusCode::BAD_REQUEST);
    let selector = LabelSelector::parse(parameter("selector")?).or(Err(StatusCode::BAD_REQUEST))?;
    let metric = Metric { name: parameter("metric")?.clone(), selector };
    scraper.retain_pods(|uid| agent.pods.read().contains_key(uid));
    let uids = parameter("uids")?.split(',').take(PODS_LIMIT);
    let results = join_all(uids.map(|uid| tokio::time::timeout(SCRAPE_TIMEOUT, sample(&agent, &scraper, uid, &metric)))).await;
    let results = results.into_iter().map(|result| result.unwrap_or_else(|elapsed| Err(elapsed.into())));
    let results: Vec<_> = results.map(|result| result.map_err(|error| error.to_string())).collect();
    serde_json::to_string(&results).or(Err(StatusCode::INTERNAL_SERVER_ERROR))
}

async fn sample(agent: &AgentContext, scraper: &Scraper, uid: &str, metric: &Metric) -> Result<Option<Sample>, BoxError> {
    // The address of a simulated pod may belong to any real machine.
    if agent.runtime.kind() == RuntimeKind::Simulated {
        return Ok(None);
    }
    let pod = agent.pods.read().get(uid).cloned().ok_or("the pod is not on this node")?;
    let (sandboxes, containers) = agent.runtime.pod_state(&model::identity(&pod)).await?;
    let observed = ObservedPod::new(sandboxes, containers);
    let sandbox = observed.ready_sandbox().ok_or("the pod is not running")?;
    let address = if model::host_network(&pod) { agent.facts.node_ips.first() } else { sandbox.addresses.first() };
    let target = ScrapeTarget::of(&pod, *address.ok_or("the pod has no address")?)?;
    scraper.sample(uid, &target, metric).await
}
