//! Node fencing. A silent node with a pod that must not run twice goes through these steps, which its taints record:
//!
//! 1. It gets the taint `trireme.io/fencing`, if the limits allow one more.
//! 2. Its provider is asked to power it off, until it answers that the machine is off. Without a provider, a node with
//!    self-fencing is given the time to stop those pods itself.
//! 3. It gets the taint `out-of-service`. Kubernetes' controllers then delete its pods and detach its volumes.
//! 4. Someone starts the machine, or its provider does. When the node is ready and its old pods are gone, it loses both taints.

mod limits;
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
    api::core::v1::{Node, Taint},
    apimachinery::pkg::apis::meta::v1::Time,
};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};
use tokio_util::task::AbortOnDropHandle;
use trireme_controlloop::{EventKind, conditions::Finding, meta::name, queue::back_off};
use trireme_placement::{
    nodes::{FENCING, OUT_OF_SERVICE, has_taint, is_ready, is_silent},
    self_fencing::{SelfFencing, TAINT_VALUE as BY_ITSELF},
};

use self::{
    limits::{Census, Obstacle, check_numbers},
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

/// Between two passes while any node is silent.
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
    /// The nodes that have got the first taint, as they were before, until the cache shows it.
    just_marked: Vec<Arc<Node>>,
    attempts: HashMap<String, AbortOnDropHandle<Result<(), NotOff>>>,
    /// How many calls were made for each node.
    calls: HashMap<String, u32>,
    restarts: Restarts,
    /// For each node that should be off: its provider, and why it is not.
    problems: BTreeMap<String, (String, Finding)>,
}

pub async fn run(cloud: Arc<Cloud>) {
    let has_news = Arc::new(Notify::new());
    let of_nodes = has_news.clone();
    let state = |node: &Node| (is_silent(node) || fenced_by(node).is_some()).then(|| (is_ready(node), node.spec.clone()));
    cloud.nodes.on_later_change_of(state, move || of_nodes.notify_one());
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
            () = has_news.notified() => {}
            _ = connections.changed() => {}
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }
}

/// Whether this provider is the one to power the node off.
fn covers(provider: &str, connected: &Connected, fencing: &Fencing, node: &Node) -> bool {
    let knows_it = match &connected.spec.fence_agent {
        Some(agent) => agent.nodes.contains_key(name(&node.metadata)),
        None => provider_of(node) == Some(provider) || !connected.offers(Operation::ListMachines),
    };
    let has_label = |(key, value): (&String, &String)| node.metadata.labels.iter().any(|labels| labels.get(key) == Some(value));
    knows_it && connected.offers(Operation::PowerOff) && fencing.node_selector.iter().all(has_label)
}

impl Fencer {
    /// Returns when the next pass is due even without news.
    async fn pass(&mut self) -> Option<Duration> {
        let all = self.cloud.nodes.list();
        let mut concerned = all.clone();
        concerned.retain(|node| is_silent(node) || fenced_by(node).is_some());
        self.forget_all_but(&concerned);
        let is_settled =
            |node: &Node| is_silent(node) && has_taint(node, OUT_OF_SERVICE) && !self.restarts.is_open(&self.cloud, node);
        let mut open = concerned.clone();
        let can_be_fenced = |node: &Node| self.policy(node).is_some() || SelfFencing::of(node).is_some();
        open.retain(|node| !is_settled(node) && (fenced_by(node).is_some() || can_be_fenced(node)));
        let mut pause = None;
        if !open.is_empty() {
            let pods = self.owners.survey(&self.cloud, open.iter().map(|node| name(&node.metadata)));
            let silent = concerned.iter().filter(|node| is_silent(node)).count();
            let fenced = concerned.iter().filter(|node| fenced_by(node).is_some()).count();
            for node in &open {
                let census = Census { nodes: all.len(), silent, fenced: fenced + self.just_marked.len() };
                self.step(node, &pods[name(&node.metadata)], census).await;
            }
            let is_urgent = |node: &Arc<Node>| fenced_by(node).is_some() || pods[name(&node.metadata)].waiting.is_some();
            pause = Some(if open.iter().any(is_urgent) { PASS_INTERVAL } else { SURVEY_INTERVAL });
        }
        self.cloud.registry.set_fencing_problems(self.problems.values().cloned().collect());
        pause
    }

    fn forget_all_but(&mut self, concerned: &[Arc<Node>]) {
        let silent = concerned.iter().filter(|node| is_silent(node) && !has_taint(node, OUT_OF_SERVICE));
        let since = |node: &str| self.silent_since.get(node).copied().unwrap_or_else(Instant::now);
        let silent_since: HashMap<String, Instant> =
            silent.map(|node| name(&node.metadata)).map(|node| (node.to_owned(), since(node))).collect();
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
        self.cloud.registry.all().into_iter().find_map(|(provider, connected)| {
            let fencing = self.cloud.provider(&provider)?.spec.fencing.clone()?;
            covers(&provider, &connected, &fencing, node).then_some((provider, fencing))
        })
    }

    async fn step(&mut self, node: &Arc<Node>, pods: &NodePods, census: Census) {
        let Some(provider) = fenced_by(node) else { return self.consider(node, pods, census).await };
        let is_wanted = match provider {
            BY_ITSELF => SelfFencing::of(node).is_some(),
            _ => self.cloud.provider(provider).is_some_and(|provider| provider.spec.fencing.is_some()),
        };
        if has_taint(node, OUT_OF_SERVICE) {
            if is_ready(node) && !pods.has_terminating {
                self.release(node).await;
            } else if is_silent(node)
                && pods.waiting.is_none()
                && !pods.has_terminating
                && self.restarts.is_open(&self.cloud, node)
            {
                self.restarts.start(&self.cloud, node);
            }
        } else if is_silent(node) && is_wanted {
            self.keep_trying(node, provider);
        } else {
            self.release(node).await;
        }
    }

    /// Begins to fence a silent node, if it has a pod that waits for that.
    async fn consider(&mut self, node: &Arc<Node>, pods: &NodePods, census: Census) {
        if self.just_marked.iter().any(|marked| Arc::ptr_eq(marked, node)) {
            return;
        }
        if let (Some((provider, fencing)), Some(pod)) = (self.policy(node), &pods.waiting) {
            let waited = self.silent_since.get(name(&node.metadata)).map(Instant::elapsed).unwrap_or_default();
            if waited.as_secs() < fencing.after_seconds.into() {
                return;
            }
            let allowed = match check_numbers(census, fencing.max_percent) {
                Ok(()) => keeps_quorum(&self.cloud, node, &self.just_marked).await,
                refused => refused,
            };
            if let Err(obstacle) = allowed {
                return self.report_problem(node, &provider, "FencingRefused", &obstacle.to_string());
            }
            let message =
                format!("The node is unreachable, and the pod {pod} must not run twice. Asking {provider} to power it off");
            self.mark(node, &provider, message).await;
        } else if let (Some(fencing), Some(pod)) = (SelfFencing::of(node), &pods.waiting_with_state) {
            // No limit applies, because a node that is cut off stops its pods in any case. Its lease lets it sit out a pause.
            if fencing.peers.is_empty() {
                return self.report_problem(node, BY_ITSELF, "FencingRefused", &Obstacle::NoPeers.to_string());
            }
            let message =
                format!("The node is unreachable, and the pod {pod} must not run twice. Waiting for the node to stop it");
            self.mark(node, BY_ITSELF, message).await;
        } else {
            self.problems.remove(name(&node.metadata));
        }
    }

    async fn mark(&mut self, node: &Arc<Node>, fenced_by: &str, message: String) {
        let own_name = name(&node.metadata);
        let mark = Taint { time_added: Some(Time(self.cloud.now())), ..taint(FENCING, Some(fenced_by), "NoSchedule") };
        // A write without a response may have succeeded. The next pass tries again if it has not.
        if let Err(error) = add_taint(&self.cloud.config.client, node, mark).await {
            tracing::debug!(node = own_name, %error, "failed to mark a node for fencing; retrying");
            return;
        }
        self.just_marked.push(node.clone());
        self.problems.remove(own_name);
        self.cloud.recorder.event(&**node, EventKind::Warning, "Fencing", message);
    }

    fn keep_trying(&mut self, node: &Arc<Node>, provider: &str) {
        let own_name = name(&node.metadata);
        if let Some(attempt) = self.attempts.get_mut(own_name) {
            let Some(ended) = attempt.now_or_never() else { return };
            self.attempts.remove(own_name);
            match ended {
                Ok(Err(NotOff::Api(error))) => tracing::debug!(node = own_name, %error, "failed to taint a node; retrying"),
                Ok(Err(NotOff::StillOn) | Ok(())) => {}
                Ok(Err(failure)) => self.report_problem(node, provider, "FencingFailed", &failure.to_string()),
                Err(error) => tracing::error!(node = own_name, %error, "panic while powering a node off; retrying"),
            }
            return;
        }
        let cloud = self.cloud.clone();
        let node = node.clone();
        if provider == BY_ITSELF {
            let attempt = tokio::spawn(async move { self_fencing::attempt(&cloud, &node).await });
            self.attempts.insert(own_name.to_owned(), AbortOnDropHandle::new(attempt));
            return;
        }
        let Some(connected) = self.cloud.registry.get(provider) else { return };
        let calls = self.calls.entry(own_name.to_owned()).or_default();
        let pause = calls.checked_sub(1).map_or(Duration::ZERO, |repeats| back_off(repeats, PASS_INTERVAL, MAX_CALL_PAUSE));
        *calls = calls.saturating_add(1);
        let attempt = tokio::spawn(async move {
            sleep(pause).await;
            power_off::attempt(&cloud, &connected.plugin, &node).await
        });
        self.attempts.insert(own_name.to_owned(), AbortOnDropHandle::new(attempt));
    }

    fn report_problem(&mut self, node: &Node, provider: &str, reason: &'static str, why: &str) {
        let own_name = name(&node.metadata);
        let outcome = if provider == BY_ITSELF { "is not fenced" } else { "is not powered off" };
        let problem = (provider.to_owned(), Finding::fails(reason, format!("{own_name} {outcome}: {why}")));
        if self.problems.get(own_name) != Some(&problem) {
            self.cloud.recorder.event(node, EventKind::Warning, reason, problem.1.message.clone());
            self.problems.insert(own_name.to_owned(), problem);
        }
    }

    async fn release(&mut self, node: &Node) {
        let own_name = name(&node.metadata);
        self.attempts.remove(own_name);
        self.problems.remove(own_name);
        match remove_taints(&self.cloud.config.client, node, &[FENCING, OUT_OF_SERVICE]).await {
            Ok(()) => self.cloud.recorder.event(node, EventKind::Normal, "FencingEnded", "The node is no longer fenced"),
            Err(error) => tracing::debug!(node = own_name, %error, "failed to remove the fencing taints; retrying"),
        }
    }
}
