//! Node fencing. A silent node with a pod that must not run twice goes through these steps, which its taints record:
//!
//! 1. It gets the taint `trireme.io/fencing`, if the limits allow one more.
//! 2. Its provider is asked to power it off, until it reports that the machine is off. Without a provider, a node with
//!    self-fencing is given the time to stop those pods itself.
//! 3. It gets the taint `out-of-service`. Kubernetes' controllers then delete its pods and detach its volumes.
//! 4. Someone starts the machine, or its provider does. When the node is ready and its old pods are gone, it loses both taints.
//!
//! `plan.rs` decides the next step for a node. This file collects the facts for that decision and carries it out.

mod limits;
mod plan;
mod pods;
mod power_off;
mod power_on;
mod self_fencing;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt;
use k8s_openapi::{
    api::core::v1::{Node, NodeSpec, Taint},
    apimachinery::pkg::apis::meta::v1::Time,
};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};
use tokio_util::task::AbortOnDropHandle;
use trireme_controlloop::{EventKind, ObjectKey, conditions::Finding, meta::name, queue::back_off};
use trireme_placement::{
    nodes::{FENCING, OUT_OF_SERVICE, has_taint, is_ready, is_silent},
    self_fencing::{SelfFencing, TAINT_VALUE as BY_ITSELF},
};

use self::{
    limits::Census,
    plan::{FencingStep, NodeFacts, next_step},
    pods::{NodePods, Owners},
    power_off::{NotOff, keeps_quorum},
    power_on::Restarts,
};
use crate::{
    context::Cloud,
    node_edits::{add_taint, remove_taints, taint},
    objects::{Fencing, fenced_by, provider_of},
    plugin::messages::Operation,
    registry::Connected,
};

/// The delay between two passes while any node is silent.
const PASS_INTERVAL: Duration = Duration::from_millis(500);
/// How often all pods are visited while nothing happens to the nodes.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// The pause between two calls for one node doubles up to this. Clouds throttle calls, most of all during an outage.
const MAX_CALL_PAUSE: Duration = Duration::from_secs(4);

struct Fencer {
    cloud: Arc<Cloud>,
    owners: Owners,
    /// When this leader first saw each node silent.
    silent_since: HashMap<String, Instant>,
    /// The nodes that have just received the fencing taint, in their version before that write. An entry stays until the cache
    /// replaces that version.
    just_marked: Vec<Arc<Node>>,
    attempts: HashMap<String, AbortOnDropHandle<Result<(), NotOff>>>,
    /// How many calls were made for each node.
    calls: HashMap<String, u32>,
    restarts: Restarts,
    /// For each node that should be off, its provider and the reason why the node is still on.
    problems: BTreeMap<String, (String, Finding)>,
}

pub async fn run(cloud: Arc<Cloud>) {
    let changed = Arc::new(Notify::new());
    let on_node_change = changed.clone();
    cloud.nodes.on_later_change_of(watched_state, move || on_node_change.notify_one());
    let mut connections = cloud.registry.subscribe();
    let mut fencer = Fencer {
        owners: Owners::watch(&cloud).await,
        cloud,
        silent_since: HashMap::new(),
        just_marked: Vec::new(),
        attempts: HashMap::new(),
        calls: HashMap::new(),
        restarts: Restarts::default(),
        problems: BTreeMap::new(),
    };
    loop {
        let pause = fencer.pass().await;
        tokio::select! {
            () = changed.notified() => {}
            _ = connections.changed() => {}
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }
}

fn is_silent_or_fenced(node: &Node) -> bool {
    is_silent(node) || fenced_by(node).is_some()
}

/// The parts of a node whose change starts a pass.
fn watched_state(node: &Node) -> Option<(bool, Option<NodeSpec>)> {
    if !is_silent_or_fenced(node) {
        return None;
    }
    Some((is_ready(node), node.spec.clone()))
}

fn has_label(node: &Node, key: &str, value: &String) -> bool {
    node.metadata.labels.as_ref().is_some_and(|labels| labels.get(key) == Some(value))
}

/// Whether this provider is the one to power the node off.
fn covers(provider: &str, connected: &Connected, fencing: &Fencing, node: &Node) -> bool {
    let knows_node = match &connected.spec.fence_agent {
        Some(agent) => agent.nodes.contains_key(name(&node.metadata)),
        None => provider_of(node) == Some(provider) || !connected.offers(Operation::ListMachines),
    };
    knows_node
        && connected.offers(Operation::PowerOff)
        && fencing.node_selector.iter().all(|(key, value)| has_label(node, key, value))
}

impl Fencer {
    /// Takes one step for each node that needs one. Returns the delay until the next pass, or `None` if only a change can cause
    /// work.
    ///
    /// The nodes are handled one after the other, so the limits count the nodes that were marked earlier in the same pass.
    async fn pass(&mut self) -> Option<Duration> {
        let all = self.cloud.nodes.list();
        let mut concerned = all.clone();
        concerned.retain(|node| is_silent_or_fenced(node));
        self.forget_all_but(&concerned);
        let mut pending = concerned.clone();
        pending.retain(|node| self.needs_step(node));
        let mut pause = None;
        if !pending.is_empty() {
            let pods = self.owners.survey(&self.cloud, pending.iter().map(|node| name(&node.metadata)));
            let silent = concerned.iter().filter(|node| is_silent(node)).count();
            let fenced = concerned.iter().filter(|node| fenced_by(node).is_some()).count();
            for node in &pending {
                let census = Census { nodes: all.len(), silent, fenced: fenced + self.just_marked.len() };
                self.take_step(node, &pods[name(&node.metadata)], census).await;
            }
            let is_urgent = pending.iter().any(|node| fenced_by(node).is_some() || pods[name(&node.metadata)].waiting.is_some());
            pause = Some(if is_urgent { PASS_INTERVAL } else { SURVEY_INTERVAL });
        }
        self.cloud.registry.set_fencing_problems(self.problems.values().cloned().collect());
        pause
    }

    fn needs_step(&self, node: &Node) -> bool {
        let stays_off = is_silent(node) && has_taint(node, OUT_OF_SERVICE) && !self.restarts.is_needed(&self.cloud, node);
        if stays_off {
            return false;
        }
        fenced_by(node).is_some() || self.policy(node).is_some() || SelfFencing::of(node).is_some()
    }

    /// Drops the state of the nodes that have left a stage, which aborts their running attempts, and notes the newly silent
    /// nodes.
    fn forget_all_but(&mut self, concerned: &[Arc<Node>]) {
        let mut silent_since = HashMap::new();
        for node in concerned {
            if is_silent(node) && !has_taint(node, OUT_OF_SERVICE) {
                let node_name = name(&node.metadata);
                let since = self.silent_since.get(node_name).copied().unwrap_or_else(Instant::now);
                silent_since.insert(node_name.to_owned(), since);
            }
        }
        self.attempts.retain(|node, _| silent_since.contains_key(node));
        self.calls.retain(|node, _| silent_since.contains_key(node));
        let off = concerned.iter().filter(|node| has_taint(node, OUT_OF_SERVICE));
        self.restarts.forget_all_but(&off.map(|node| name(&node.metadata)).collect::<Vec<_>>());
        self.problems.retain(|node, _| silent_since.contains_key(node));
        self.silent_since = silent_since;
        self.just_marked.retain(|before| concerned.iter().any(|now| Arc::ptr_eq(now, before)));
    }

    /// The provider that would power the node off.
    fn policy(&self, node: &Node) -> Option<(String, Fencing)> {
        for (provider, connected) in self.cloud.registry.all() {
            let Some(object) = self.cloud.provider(&provider) else { continue };
            if let Some(fencing) = &object.spec.fencing
                && covers(&provider, &connected, fencing, node)
            {
                return Some((provider, fencing.clone()));
            }
        }
        None
    }

    fn facts<'a>(&self, node: &'a Arc<Node>, pods: &'a NodePods, census: Census) -> NodeFacts<'a> {
        let fenced_by = fenced_by(node);
        let provider = fenced_by.and_then(|provider| self.cloud.provider(provider));
        NodeFacts {
            is_ready: is_ready(node),
            is_silent: is_silent(node),
            silent_for: self.silent_since.get(name(&node.metadata)).map(Instant::elapsed).unwrap_or_default(),
            fenced_by,
            is_just_marked: self.just_marked.iter().any(|marked| Arc::ptr_eq(marked, node)),
            is_out_of_service: has_taint(node, OUT_OF_SERVICE),
            policy: if fenced_by.is_none() { self.policy(node) } else { None },
            self_fencing: SelfFencing::of(node),
            provider_has_fencing: provider.is_some_and(|provider| provider.spec.fencing.is_some()),
            needs_power_on: self.restarts.is_needed(&self.cloud, node),
            pods,
            census,
        }
    }

    async fn take_step(&mut self, node: &Arc<Node>, pods: &NodePods, census: Census) {
        let facts = self.facts(node, pods, census);
        match next_step(&facts) {
            FencingStep::Wait => {}
            FencingStep::ClearProblem => {
                self.problems.remove(name(&node.metadata));
            }
            FencingStep::Refuse { fenced_by, obstacle } => {
                self.report_problem(node, fenced_by, "FencingRefused", &obstacle.to_string())
            }
            FencingStep::MarkForPowerOff { provider, pod } => self.mark_if_allowed(node, provider, pod).await,
            FencingStep::MarkForSelfFencing { pod } => {
                let message =
                    format!("The node is unreachable, and the pod {pod} must not run twice. Waiting for the node to stop it");
                self.mark(node, BY_ITSELF, message).await;
            }
            FencingStep::Fence { fenced_by } => self.drive_attempt(node, fenced_by),
            FencingStep::PowerOn => self.restarts.start(&self.cloud, node),
            FencingStep::Release => self.release(node).await,
        }
    }

    /// Marks the node for its provider, unless the masters would lose their quorum without its machine.
    async fn mark_if_allowed(&mut self, node: &Arc<Node>, provider: &str, pod: &ObjectKey) {
        if let Err(obstacle) = keeps_quorum(&self.cloud, node, &self.just_marked).await {
            self.report_problem(node, provider, "FencingRefused", &obstacle.to_string());
            return;
        }
        let message = format!("The node is unreachable, and the pod {pod} must not run twice. Asking {provider} to power it off");
        self.mark(node, provider, message).await;
    }

    async fn mark(&mut self, node: &Arc<Node>, fenced_by: &str, message: String) {
        let node_name = name(&node.metadata);
        let mark = Taint { time_added: Some(Time(self.cloud.now())), ..taint(FENCING, Some(fenced_by), "NoSchedule") };
        // A write without a response may have succeeded. The next pass tries again if it has not.
        if let Err(error) = add_taint(&self.cloud.config.client, node, mark).await {
            tracing::debug!(node = node_name, %error, "failed to mark a node for fencing; retrying");
            return;
        }
        self.just_marked.push(node.clone());
        self.problems.remove(node_name);
        self.cloud.recorder.event(&**node, EventKind::Warning, "Fencing", message);
    }

    /// Starts an attempt to fence the node, or collects the result of the attempt that has ended. A node has at most one attempt
    /// at a time. It runs as a task, so that a slow provider does not delay other nodes. After a failure, the next pass starts
    /// another.
    fn drive_attempt(&mut self, node: &Arc<Node>, provider: &str) {
        let node_name = name(&node.metadata);
        if let Some(attempt) = self.attempts.get_mut(node_name) {
            let Some(ended) = attempt.now_or_never() else { return };
            self.attempts.remove(node_name);
            match ended {
                Ok(Err(NotOff::Api(error))) => tracing::debug!(node = node_name, %error, "failed to taint a node; retrying"),
                Ok(Err(NotOff::StillOn) | Ok(())) => {}
                Ok(Err(failure)) => self.report_problem(node, provider, "FencingFailed", &failure.to_string()),
                Err(error) => tracing::error!(node = node_name, %error, "panic while powering a node off; retrying"),
            }
            return;
        }
        let cloud = self.cloud.clone();
        let node = node.clone();
        if provider == BY_ITSELF {
            let attempt = tokio::spawn(async move { self_fencing::attempt(&cloud, &node).await });
            self.attempts.insert(node_name.to_owned(), AbortOnDropHandle::new(attempt));
            return;
        }
        let Some(connected) = self.cloud.registry.get(provider) else { return };
        let calls = self.calls.entry(node_name.to_owned()).or_default();
        let pause = calls.checked_sub(1).map_or(Duration::ZERO, |repeats| back_off(repeats, PASS_INTERVAL, MAX_CALL_PAUSE));
        *calls = calls.saturating_add(1);
        let attempt = tokio::spawn(async move {
            sleep(pause).await;
            power_off::attempt(&cloud, &connected.plugin, &node).await
        });
        self.attempts.insert(node_name.to_owned(), AbortOnDropHandle::new(attempt));
    }

    fn report_problem(&mut self, node: &Node, provider: &str, reason: &'static str, why: &str) {
        let node_name = name(&node.metadata);
        let outcome = if provider == BY_ITSELF { "is not fenced" } else { "is not powered off" };
        let problem = (provider.to_owned(), Finding::fails(reason, format!("{node_name} {outcome}: {why}")));
        if self.problems.get(node_name) != Some(&problem) {
            self.cloud.recorder.event(node, EventKind::Warning, reason, problem.1.message.clone());
            self.problems.insert(node_name.to_owned(), problem);
        }
    }

    async fn release(&mut self, node: &Node) {
        let node_name = name(&node.metadata);
        self.attempts.remove(node_name);
        self.problems.remove(node_name);
        match remove_taints(&self.cloud.config.client, node, &[FENCING, OUT_OF_SERVICE]).await {
            Ok(()) => self.cloud.recorder.event(node, EventKind::Normal, "FencingEnded", "The node is no longer fenced"),
            Err(error) => tracing::debug!(node = node_name, %error, "failed to remove the fencing taints; retrying"),
        }
    }
}
