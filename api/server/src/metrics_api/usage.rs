//! `metrics.k8s.io`: the CPU and memory usage of nodes and pods. Requests within a few seconds share one call of each node.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use tokio::sync::watch;
use trireme_kinds::{names::BuiltIn, status::Status};

use super::{
    agents,
    state::MetricsApi,
    summary::{self, NodeUsage},
};
use crate::{
    http::{
        request::ApiRequest,
        response::{ApiResponse, ListResponse},
    },
    limits::caller_class::CallerClass,
    objects::cache::{CachedObject, Filter},
};

/// A response is kept the longer the more nodes are being asked, so that a master makes at most about 300 calls in a second.
const KEPT_PER_NODE: Duration = Duration::from_millis(3);
const KEPT_AT_LEAST: Duration = Duration::from_secs(3);

pub async fn get(api: &Arc<MetricsApi>, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let name = request.object_name()?;
    let found = measure(api, request).await?.pop().ok_or_else(|| Status::not_found(&request.resource, name))?;
    Ok(ApiResponse::object(200, &request.resource, found.json.clone()))
}

pub async fn list(api: &Arc<MetricsApi>, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let resource = request.resource.clone();
    let objects = measure(api, request).await?;
    Ok(ApiResponse::List(ListResponse { resource, objects, revision: Default::default(), continue_token: None, remaining: None }))
}

/// The node of a pod, or the name of a node.
fn node_of(object: &CachedObject) -> Option<&str> {
    if object.namespace().is_some() { object.node() } else { Some(object.name()) }
}

/// The metrics of those selected objects that have some.
async fn measure(api: &Arc<MetricsApi>, request: &ApiRequest) -> Result<Vec<Arc<CachedObject>>, Status> {
    let filter = Filter::parse(&request.resource, request.namespace.as_deref(), request.name.as_deref(), &request.query)?;
    let measured = if request.resource.plural == "nodes" { BuiltIn::Nodes } else { BuiltIn::Pods };
    let snapshot = api.objects.cache_of(measured).ok_or_else(Status::unknown_path)?.snapshot(api.objects.caches().applied());
    let (selected, _) = snapshot.select(&filter, None, usize::MAX).await;
    let class = CallerClass::for_caller(&request.context);
    let find_nodes = move || {
        let nodes: BTreeSet<String> = selected.iter().filter_map(|object| node_of(object)).map(str::to_owned).collect();
        (nodes, selected)
    };
    let (nodes, selected) = api.limits.work_pool().run(class, find_nodes).await;
    let calls = nodes.into_iter().map(|node| recent_usage(api, node)).collect();
    let by_node: HashMap<_, _> = agents::gather(calls).await.into_iter().flatten().collect();
    let pick = move || selected.iter().filter_map(|object| by_node.get(node_of(object)?)?.get(&object.path).cloned()).collect();
    Ok(api.limits.work_pool().run(class, pick).await)
}

async fn recent_usage(api: &Arc<MetricsApi>, name: String) -> Option<(String, Arc<NodeUsage>)> {
    let node = api.objects.cached(BuiltIn::Nodes, &name)?;
    let start = || {
        let (sender, receiver) = watch::channel(None);
        tokio::spawn(api.shutdown.clone().run_until_cancelled_owned(fetch_and_keep(api.clone(), node, sender)));
        receiver
    };
    let mut receiver = api.recent_usage.lock().entry(name.clone()).or_insert_with(start).clone();
    let usage = receiver.wait_for(Option::is_some).await.ok()?.clone()?;
    Some((name, usage))
}

async fn fetch_and_keep(api: Arc<MetricsApi>, node: Arc<CachedObject>, result: watch::Sender<Option<Arc<NodeUsage>>>) {
    let started = tokio::time::Instant::now();
    result.send_replace(Some(Arc::new(fetch(&api, node.clone()).await.unwrap_or_default())));
    let asked_nodes = u32::try_from(api.recent_usage.lock().len()).unwrap_or(u32::MAX);
    // Clients wait for a slow node for a quarter of the time at most.
    tokio::time::sleep(KEPT_AT_LEAST.max(KEPT_PER_NODE * asked_nodes).max(3 * started.elapsed())).await;
    api.recent_usage.lock().remove(node.name());
}

async fn fetch(api: &MetricsApi, node: Arc<CachedObject>) -> Option<NodeUsage> {
    let _call = api.usage_calls.acquire().await;
    let response = agents::get(api, node.name(), "/stats/summary?only_cpu_and_memory=true").await?;
    let pods = api.objects.cache_of(BuiltIn::Pods)?.on_node(node.name());
    let now = api.objects.now();
    api.limits.work_pool().run(CallerClass::Nodes, move || summary::read(&response, &node, &pods, now)).await
}
