//! Writes the PeerSlices, and warns of nodes that enforce no policies.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::BoxFuture;
use k8s_openapi::api::{core::v1::Node, networking::v1::NetworkPolicy};
use kube::{Api, Client};
use parking_lot::Mutex;
use serde_json::json;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue, crds,
    meta::{annotation, name},
};
use trireme_placement::{
    pod_summary::PodSummary,
    traffic::{ENFORCES_POLICIES, MAX_POLICY_PARTS, POLICIES_PART, PeerGroup, PeerSlice, is_too_large},
};

use super::groups::{GROUPS_LIMIT_BYTES, Groups, groups};
use crate::{common::owned, context::ControllerContext};

/// The controller's name in logs and events.
pub const NAME: &str = POLICIES_PART;

const CRD: &str = include_str!("crd.yaml");

struct Controller {
    client: Client,
    recorder: Recorder,
    /// The names of nodes.
    queue: Arc<WorkQueue<String>>,
    pods: Arc<Informer<PodSummary>>,
    nodes: Arc<Informer<Node>>,
    slices: Arc<Informer<PeerSlice>>,
    policies: Mutex<BTreeSet<ObjectKey>>,
    pods_by_node: Mutex<BTreeMap<String, BTreeSet<ObjectKey>>>,
}

pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        if context.shutdown.run_until_cancelled(crds::install(&context.client, CRD)).await.is_none() {
            return;
        }
        let policies: Arc<Informer<NetworkPolicy>> = context.informers.get();
        let controller = Arc::new(Controller {
            client: context.client.clone(),
            recorder: context.recorder.clone(),
            queue: WorkQueue::new(NAME, context.seed),
            pods: context.informers.get(),
            nodes: context.informers.get(),
            slices: context.informers.get(),
            policies: Mutex::default(),
            pods_by_node: Mutex::default(),
        });
        let control_loop = context
            .control_loop(&controller, &controller.queue)
            .on(&policies, Controller::policy_changed)
            .on(&controller.pods, Controller::pod_changed)
            .on(&controller.slices, |controller, change| controller.queue.add(name(&change.object().metadata).to_owned()))
            .reads(&controller.nodes);
        control_loop.run(|controller, node| async move { controller.reconcile(&node).await }).await;
    })
}

fn node_of(pod: &PodSummary) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

impl Controller {
    fn policy_changed(&self, change: &Change<NetworkPolicy>) {
        let key = ObjectKey::of(&**change.object());
        let mut policies = self.policies.lock();
        let had_none = policies.is_empty();
        if let Change::Deleted(_) = change {
            policies.remove(&key);
        } else {
            policies.insert(key);
        }
        let is_switched = had_none != policies.is_empty();
        drop(policies);
        if is_switched {
            for node in self.pods_by_node.lock().keys() {
                self.queue.add(node.clone());
            }
        }
        if is_too_large(change.object()) && !matches!(change, Change::Deleted(_)) {
            let message = format!(
                "This policy allows no traffic because it has more than {MAX_POLICY_PARTS} rules and named ports. Split it"
            );
            self.recorder.event(&**change.object(), EventKind::Warning, "TooLarge", message);
        }
        if let Change::Added(policy) = change {
            self.warn_of_open_nodes(policy);
        }
    }

    fn warn_of_open_nodes(&self, policy: &NetworkPolicy) {
        let nodes = self.nodes.list();
        let mut open = nodes.iter().filter(|node| annotation(&node.metadata, ENFORCES_POLICIES).is_none());
        if let Some(first) = open.next() {
            let message = format!(
                "Trireme enforces no policies on {} of {} nodes, such as {}. They need the built-in pod network or a CNI plugin \
                 that enforces policies",
                open.count() + 1,
                nodes.len(),
                name(&first.metadata),
            );
            self.recorder.event(policy, EventKind::Warning, "NotEnforced", message);
        }
    }

    fn pod_changed(&self, change: &Change<PodSummary>) {
        let pod = change.object();
        let Some(node) = node_of(pod) else { return };
        let mut pods_by_node = self.pods_by_node.lock();
        match change {
            Change::Updated { old, .. } if node_of(old).is_some() => {}
            Change::Deleted(_) => {
                pods_by_node.entry(node.to_owned()).or_default().remove(&ObjectKey::of(&**pod));
                if pods_by_node[node].is_empty() {
                    pods_by_node.remove(node);
                }
            }
            _ => drop(pods_by_node.entry(node.to_owned()).or_default().insert(ObjectKey::of(&**pod))),
        }
        drop(pods_by_node);
        if self.policies.lock().is_empty() {
            return;
        }
        if !matches!(change, Change::Updated { old, new } if PeerGroup::of(old) == PeerGroup::of(new)) {
            self.queue.add(node.to_owned());
        }
    }

    async fn reconcile(&self, node: &str) -> Result<Next, ControllerError> {
        let has_policies = !self.policies.lock().is_empty();
        let keys =
            if has_policies { self.pods_by_node.lock().get(node).cloned().unwrap_or_default() } else { Default::default() };
        let Groups { listed, left_out } = groups(keys.iter().filter_map(|key| self.pods.get(key)).collect());
        for pod in left_out {
            let message = format!(
                "NetworkPolicy selectors on other nodes do not match this pod: the labels of the pods on {node} exceed \
                 {GROUPS_LIMIT_BYTES} bytes"
            );
            self.recorder.event(&*pod, EventKind::Warning, "TooManyLabels", message);
        }
        let api: Api<PeerSlice> = Api::all(self.client.clone());
        match self.slices.get(&ObjectKey::new("", node)) {
            None if listed.is_empty() => Ok(Next::Done),
            None => owned::create(&api, json!({ "metadata": { "name": node }, "groups": listed })).await,
            Some(slice) if listed.is_empty() => owned::delete(&api, &slice).await,
            Some(slice) if slice.groups == listed => Ok(Next::Done),
            Some(slice) => owned::merge(&api, &slice, json!({ "groups": listed })).await,
        }
    }
}
