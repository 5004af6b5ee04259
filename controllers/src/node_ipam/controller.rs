//! The pod CIDR controller: its event handlers, and the reconcile of one node.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Node;
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use parking_lot::Mutex;
use serde_json::json;
use tracing::{info, warn};
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_not_found},
    meta::{is_deleting, name, uid},
};
use trireme_primitives::ip_cidr::IpCidr;

use super::allocator::Allocator;
use crate::context::ControllerContext;

/// The controller's name in logs and events, as kube-controller-manager's `--controllers` calls it.
pub const NAME: &str = "node-ipam-controller";

/// When a node that got no subnet tries again. The deletion of a node triggers another try, too.
const FULL_RANGE_RETRY_DELAY: Duration = Duration::from_secs(30);
/// A node is not ready before its write has ended, and thousands may register at once.
const WORKERS: usize = 32;

struct Controller {
    client: Client,
    nodes: Arc<Informer<Node>>,
    queue: Arc<WorkQueue<ObjectKey>>,
    /// One for each range of pod addresses.
    allocators: Mutex<Vec<Allocator>>,
    /// The nodes that have found a range full.
    waiting: Mutex<HashSet<String>>,
    recorder: Recorder,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let config = &context.config;
    let prefix = |range: &IpCidr| if range.is_ipv4() { config.node_cidr_prefix } else { config.node_cidr_prefix_ipv6 };
    let allocators = config.pod_cidrs.iter().map(|range| Allocator::new(*range, prefix(range))).collect();
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        nodes: context.informers.get(),
        queue: WorkQueue::new(NAME, context.seed),
        allocators: Mutex::new(allocators),
        waiting: Mutex::default(),
        recorder: context.recorder.clone(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.nodes, Controller::node_changed)
        .workers(WORKERS)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

/// The pod CIDRs that the node has.
fn cidrs(node: &Node) -> Vec<&String> {
    let spec = node.spec.iter();
    let both = spec.flat_map(|spec| spec.pod_cidrs.iter().flatten().chain(&spec.pod_cidr));
    both.filter(|cidr| !cidr.is_empty()).collect()
}

impl Controller {
    fn node_changed(&self, change: &Change<Node>) {
        let node = change.object();
        if let Change::Deleted(_) = change {
            self.release(name(&node.metadata));
            return;
        }
        let texts = cidrs(node);
        if texts.is_empty() {
            self.queue.add(ObjectKey::of(&**node));
        }
        let mut allocators = self.allocators.lock();
        for cidr in texts.into_iter().filter_map(|text| text.parse().ok()) {
            for allocator in allocators.iter_mut() {
                allocator.occupy(name(&node.metadata), cidr);
            }
        }
    }

    fn release(&self, node: &str) {
        for allocator in self.allocators.lock().iter_mut() {
            allocator.release(node);
        }
        let waiting = std::mem::take(&mut *self.waiting.lock());
        for name in waiting {
            self.queue.add(ObjectKey::new("", name));
        }
    }

    /// Allocates a subnet of each range, or of none if one of them is full.
    fn allocate(&self, node: &str) -> Option<Vec<String>> {
        let mut allocators = self.allocators.lock();
        let allocated: Option<Vec<IpCidr>> = allocators.iter_mut().map(|allocator| allocator.allocate(node)).collect();
        if allocated.is_none() {
            for allocator in allocators.iter_mut() {
                allocator.release(node);
            }
            self.waiting.lock().insert(node.to_owned());
        }
        Some(allocated?.iter().map(ToString::to_string).collect())
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(node) = self.nodes.get(key) else { return Ok(Next::Done) };
        if !cidrs(&node).is_empty() || is_deleting(&node.metadata) {
            return Ok(Next::Done);
        }
        let Some(cidrs) = self.allocate(&key.name) else {
            warn!(node = key.name, "the pod address range is full; retrying");
            let text = format!("Node {} status is now: CIDRNotAvailable", key.name);
            self.recorder.event(&*node, EventKind::Normal, "CIDRNotAvailable", text);
            return Ok(Next::After(FULL_RANGE_RETRY_DELAY));
        };
        let text = cidrs.join(",");
        let patch = json!({"metadata": {"uid": uid(&node.metadata)}, "spec": {"podCIDR": cidrs.first(), "podCIDRs": cidrs}});
        let nodes: Api<Node> = Api::all(self.client.clone());
        match nodes.patch(&key.name, &PatchParams::default(), &Patch::Merge(patch)).await {
            Ok(_) => {
                info!(node = key.name, cidr = text, "assigned a pod CIDR");
                Ok(Next::Done)
            }
            // The node may have been deleted before the subnet was allocated.
            Err(failure) if is_not_found(&failure) => {
                self.release(&key.name);
                Ok(Next::Retry)
            }
            // The node keeps the subnet, because the patch may have been applied even though the request failed.
            Err(failure) => Err(failure).doing(|| format!("assigning pod CIDR {text} to node {key}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use http::Method;
    use serde_json::{Value, json};
    use trireme_controlloop::testing::FakeApi;

    use crate::testing::{RunningController, node};

    fn cidr_of(api: &FakeApi, name: &str) -> String {
        let node = api.get("nodes", name).unwrap_or_default();
        assert!(node["spec"]["podCIDR"].is_null() || node["spec"]["podCIDRs"] == json!([node["spec"]["podCIDR"]]));
        node["spec"]["podCIDR"].as_str().unwrap_or_default().to_owned()
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_have_distinct_subnets_despite_failures_and_restarts() {
        let api = FakeApi::default();
        api.add(node("kept", json!({"spec": {"podCIDR": "10.244.1.0/24", "podCIDRs": ["10.244.1.0/24"]}})));
        api.fail(Method::PATCH, "/nodes/", 500, 3);
        let running = RunningController::start(&api, super::NAME, super::start);
        for number in 0..5 {
            api.add(node(&format!("n{number}"), Value::Null));
        }
        let all_assigned = |api: &FakeApi| api.list("nodes").iter().all(|node| node["spec"]["podCIDR"].is_string());
        api.until("all assigned", all_assigned).await;
        running.stop().await;
        let running = RunningController::start(&api, super::NAME, super::start);
        api.add(node("late", Value::Null));
        api.until("all assigned", all_assigned).await;
        let texts: BTreeSet<String> =
            api.list("nodes").iter().map(|node| cidr_of(&api, node["metadata"]["name"].as_str().unwrap())).collect();
        assert_eq!(texts.len(), 7, "{texts:?}");
        assert_eq!(cidr_of(&api, "kept"), "10.244.1.0/24");
        running.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_write_does_not_hold_up_other_nodes() {
        let api = FakeApi::default();
        api.hang_at(Method::PATCH, "/nodes/a", 1);
        api.add(node("a", Value::Null));
        api.add(node("b", Value::Null));
        let running = RunningController::start(&api, super::NAME, super::start);
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        assert_eq!((cidr_of(&api, "a").is_empty(), cidr_of(&api, "b").is_empty()), (true, false));
        running.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_gets_a_subnet_of_each_range_or_none() {
        let api = FakeApi::default();
        api.add(node("a", Value::Null));
        let running = RunningController::start_with(&api, super::NAME, super::start, |config| {
            config.pod_cidrs = ["fd00:244::/64", "10.0.0.0/16"].map(|range| range.parse().unwrap()).to_vec();
        });
        let has_range = |name: &'static str| move |api: &FakeApi| api.get("nodes", name).unwrap()["spec"]["podCIDR"].is_string();
        api.until("assigned", has_range("a")).await;
        assert_eq!(api.get("nodes", "a").unwrap()["spec"]["podCIDRs"], json!(["fd00:244::/64", "10.0.0.0/24"]));
        api.add(node("b", Value::Null));
        api.until("reported", |api| api.list("events").iter().any(|event| event["involvedObject"]["name"] == "b")).await;
        assert!(!has_range("b")(&api), "the range of IPv6 is full");
        api.delete("nodes", "a", "Background");
        api.until("assigned", has_range("b")).await;
        running.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_range_is_reported_and_a_deleted_node_frees_its_subnet() {
        let api = FakeApi::default();
        api.add(node("a", Value::Null));
        api.add(node("b", Value::Null));
        let running = RunningController::start_with(&api, super::NAME, super::start, |config| {
            config.pod_cidrs = vec!["10.0.0.0/24".parse().unwrap()];
        });
        api.until("one assigned", |api| !cidr_of(api, "a").is_empty() || !cidr_of(api, "b").is_empty()).await;
        api.until("reported", |api| {
            api.list("events").iter().any(|event| {
                let node = event["involvedObject"]["name"].as_str().unwrap();
                event["reason"] == "CIDRNotAvailable"
                    && event["message"] == format!("Node {node} status is now: CIDRNotAvailable")
            })
        })
        .await;
        let (has, lacks) = if cidr_of(&api, "a").is_empty() { ("b", "a") } else { ("a", "b") };
        api.delete("nodes", has, "Background");
        api.until("the subnet was reused", |api| cidr_of(api, lacks) == "10.0.0.0/24").await;
        running.stop().await;
    }
}
