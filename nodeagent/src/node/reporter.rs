//! Registers the Node object, renews its Lease and updates its status.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, future::OptionFuture};
use k8s_openapi::api::core::v1::{Node, NodeCondition, NodeStatus};
use kube::{
    Api,
    api::{GetParams, ListParams, PartialObjectMeta, Patch, PatchParams, PostParams},
};
use serde_json::json;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use trireme_controlloop::{
    EventKind, Lean, Update, error::is_not_found, jitter::Jitter, meta::revision, object_stream::follow, retry::Retry,
};

use crate::{
    capacity::{allocatable, machine},
    context::AgentContext,
    node::{
        lease, object,
        object::{Health, UntimedCondition},
    },
    node_drivers::{DriverStatus, NodeDrivers},
    pod::admission::NodeView,
};

/// The shortest time between two status checks, however often the Node changes.
const MIN_CHECK_PAUSE: Duration = Duration::from_millis(200);

/// The message of the Ready condition, and of the events of waiting pods, as long as the node has no address range.
pub const NO_POD_CIDR: &str = "container runtime network not ready: the node has no pod CIDR yet";

/// Each condition, with the reasons of the events when it becomes true and false.
const TRANSITION_EVENTS: [(&str, &str, &str); 4] = [
    ("MemoryPressure", "NodeHasInsufficientMemory", "NodeHasSufficientMemory"),
    ("DiskPressure", "NodeHasDiskPressure", "NodeHasNoDiskPressure"),
    ("PIDPressure", "NodeHasInsufficientPID", "NodeHasSufficientPID"),
    ("Ready", "NodeReady", "NodeNotReady"),
];

/// For a renewal of the Lease or a check of the status. Both may need two requests, for each of which the client waits up to 30
/// s. With less time, the nodes of an overloaded master would only ever repeat the first one.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(60);

/// Registers the node and keeps it up to date until `shutdown`.
pub async fn run(agent: Arc<AgentContext>, shutdown: CancellationToken) {
    let mut reporter = Reporter {
        nodes: Api::all(agent.client.clone()),
        agent: Arc::clone(&agent),
        conditions: Vec::new(),
        images: Vec::new(),
        next_report: None,
        jitter: Jitter::new(&agent.config.name, agent.config.seed),
        must_read: Some(Freshness::Latest),
        revision: 0,
        has_addresses: false,
        drivers: DriverStatus::default(),
    };
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = reporter.run() => {}
    }
}

/// Sends each new revision of the Node to `revisions`. Notifies `changed` if the Node may be gone.
async fn watch_node(agent: &AgentContext, revisions: &watch::Sender<u64>, changed: &Notify) {
    let config = &agent.config;
    let own = ListParams::default().fields(&format!("metadata.name={}", config.name));
    let updates = follow::<PartialObjectMeta<Node>>(Api::all(agent.client.clone()), own, Retry::new(&config.name, config.seed));
    let mut updates = std::pin::pin!(updates);
    while let Some(update) = updates.next().await {
        match update {
            Update::Present(node) => drop(revisions.send_replace(revision(&node.metadata))),
            Update::Gone { .. } | Update::Listed => changed.notify_one(),
        }
    }
}

/// Renews the node's Lease at regular intervals. Runs separately, so that nothing slow can delay a heartbeat. Notifies `changed`
/// at the end of an outage: the Node may have been marked as unreachable, and its watch may still wait to reconnect.
async fn renew_lease(agent: &AgentContext, changed: &Notify) {
    const MIN_RETRY_DELAY: Duration = Duration::from_millis(200);
    const MAX_RETRY_DELAY: Duration = Duration::from_secs(7);
    let config = &agent.config;
    let mut retry = MIN_RETRY_DELAY;
    loop {
        // Read each time, as the Node may have been deleted and registered again.
        let node_uid = agent.node_uid.read().clone();
        let renewal = lease::renew(&agent.client, config, node_uid.as_deref(), agent.clock.now());
        let pause = match tokio::time::timeout(ATTEMPT_TIMEOUT, renewal).await {
            Ok(Ok(())) => {
                if std::mem::replace(&mut retry, MIN_RETRY_DELAY) != MIN_RETRY_DELAY {
                    changed.notify_one();
                }
                lease::pause(config.lease_renew_interval, agent.clock.now())
            }
            failed => {
                let reason = failed.map_or_else(
                    |_| "no response".to_owned(),
                    |refused| refused.err().map_or_else(String::new, |error| error.to_string()),
                );
                tracing::warn!(node = config.name, reason, "failed to renew the node's Lease; retrying");
                let pause = retry;
                retry = (retry * 2).min(MAX_RETRY_DELAY);
                pause
            }
        };
        sleep(pause).await;
    }
}

/// How recent a Node must be when it is read, from the weakest demand to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Freshness {
    /// The master responds from its cache. Over a slow link to the leader, it may still take writes but no linearizable reads,
    /// and a node that was marked as unreachable must be able to correct that.
    NotOlderThan(u64),
    Latest,
}

struct Reporter {
    agent: Arc<AgentContext>,
    nodes: Api<Lean<Node>>,
    conditions: Vec<NodeCondition>,
    images: Vec<k8s_openapi::api::core::v1::ContainerImage>,
    /// When the status is written even if nothing has changed. `None` for the next check.
    next_report: Option<Instant>,
    jitter: Jitter,
    /// `None` unless the next check must read the Node.
    must_read: Option<Freshness>,
    /// The revision of the Node that was last read or written.
    revision: u64,
    /// Whether the stored Node has any.
    has_addresses: bool,
    /// What the stored Node says about the volumes in use and the devices.
    drivers: DriverStatus,
}

impl Reporter {
    async fn run(&mut self) {
        let config = self.agent.config.clone();
        let mut wait = Duration::from_millis(200);
        while let Err(error) = self.register().await {
            tracing::warn!(node = config.name, %error, "failed to register the node; retrying");
            sleep(wait).await;
            wait = (wait * 2).min(Duration::from_secs(7));
        }
        tracing::info!(node = config.name, "registered the node");
        self.agent.recorder.node(&config.name, EventKind::Normal, "Starting", "Starting kubelet.");
        let agent = Arc::clone(&self.agent);
        let changed = Notify::new();
        let (revisions, seen_revision) = watch::channel(0);
        tokio::join!(
            renew_lease(&agent, &changed),
            watch_node(&agent, &revisions, &changed),
            self.update_status(seen_revision, &changed)
        );
    }

    async fn update_status(&mut self, mut seen_revision: watch::Receiver<u64>, changed: &Notify) {
        let interval = self.agent.config.status_check_interval;
        let mut pressure = self.agent.pressure.subscribe();
        let mut power_off = pin!(self.agent.config.power_off.clone().cancelled_owned().fuse());
        loop {
            tokio::select! {
                // A change comes first, or a check that is due anyway could miss it.
                biased;
                () = changed.notified() => self.must_read = Some(Freshness::Latest),
                Ok(()) = seen_revision.changed() => {
                    let revision = self.revision.max(*seen_revision.borrow_and_update());
                    self.must_read = self.must_read.max(Some(Freshness::NotOlderThan(revision)));
                }
                () = sleep(interval.saturating_sub(MIN_CHECK_PAUSE)) => {}
                _ = pressure.changed() => {}
                Some(()) = OptionFuture::from(self.agent.drivers.as_ref().map(|drivers| drivers.host.status_changed.notified())) => {}
                () = &mut power_off => {}
            }
            let name = self.agent.config.name.clone();
            match tokio::time::timeout(ATTEMPT_TIMEOUT, self.check()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(node = name, %error, "failed to update the node's status; retrying"),
                Err(_) => {
                    tracing::warn!(node = name, "timed out while updating the node's status; retrying");
                    self.must_read = Some(Freshness::Latest);
                }
            }
            sleep(MIN_CHECK_PAUSE.min(interval)).await;
        }
    }

    async fn register(&mut self) -> Result<(), kube::Error> {
        let config = &self.agent.config;
        self.conditions = object::with_times(&self.evaluate_conditions().await, &self.conditions, self.agent.clock.now());
        let status = NodeStatus { conditions: Some(self.conditions.clone()), ..self.fixed_status() };
        let wanted = object::node(config, status);
        let Lean(node) = match self.nodes.create(&PostParams::default(), &Lean(wanted)).await {
            Ok(node) => node,
            Err(kube::Error::Api(refusal)) if refusal.code == 409 => {
                let patch =
                    json!({ "metadata": { "labels": object::labels(config), "annotations": object::annotations(config) } });
                self.nodes.patch(&config.name, &PatchParams::default(), &Patch::Merge(&patch)).await?
            }
            Err(error) => return Err(error),
        };
        // The address range must be known before the conditions are evaluated: a restarted agent must not make a ready node
        // unready.
        self.adopt(&node).await;
        let known = node.status.and_then(|status| status.conditions).unwrap_or_default();
        self.conditions = object::with_times(&self.evaluate_conditions().await, &known, self.agent.clock.now());
        self.report().await
    }

    /// Checks the machine. Writes the status if the last update is old or the stored conditions differ. They may differ because
    /// the control plane sets the conditions of a silent node to Unknown, and only the node itself can change that back.
    async fn check(&mut self) -> Result<(), kube::Error> {
        let is_due = self.next_report.is_none_or(|at| at <= Instant::now());
        if let Some(freshness) = self.must_read.or(is_due.then_some(Freshness::Latest)) {
            let params = match freshness {
                Freshness::NotOlderThan(revision) => GetParams::at(&revision.to_string()),
                Freshness::Latest => GetParams::default(),
            };
            // For the next attempt if this one fails. A restored cluster may never reach the revision.
            self.must_read = Some(Freshness::Latest);
            match self.nodes.get_with(&self.agent.config.name, &params).await {
                Err(error) if is_not_found(&error) => {
                    tracing::warn!(node = self.agent.config.name, "the Node object was deleted; registering again");
                    return self.register().await;
                }
                response => self.on_read(response?.0).await,
            }
        }
        let current = self.evaluate_conditions().await;
        let now = self.agent.clock.now();
        let conditions = object::with_times(&current, &self.conditions, now);
        let images = self.images().await;
        let changed = !object::same_conditions(&conditions, &self.conditions) || images != self.images;
        let (drivers, version) = self.driver_status();
        if !changed && !is_due && drivers == self.drivers {
            self.confirm_in_use(version);
            return Ok(());
        }
        self.record_transitions(&conditions);
        self.conditions = conditions;
        self.images = images;
        // Makes the next check write the status if this update fails.
        self.next_report = None;
        self.report().await
    }

    /// Takes over the stored Node. What fails is tried again after the next read.
    async fn on_read(&mut self, node: Node) {
        self.must_read = None;
        self.adopt(&node).await;
        if let Some(patch) = allocatable::extended_resources_patch(&node, |name| self.drivers.devices.contains_key(name))
            && let Err(error) =
                self.nodes.patch_status(&self.agent.config.name, &PatchParams::default(), &Patch::Merge(patch)).await
        {
            tracing::warn!(%error, "failed to make the node's extended resources allocatable; retrying");
            self.must_read = Some(Freshness::Latest);
        }
        self.conditions = node.status.and_then(|status| status.conditions).unwrap_or_default();
    }

    fn record_transitions(&self, conditions: &[NodeCondition]) {
        let name = &self.agent.config.name;
        for (kind, if_true, if_false) in TRANSITION_EVENTS {
            let [before, after] = [&self.conditions[..], conditions]
                .map(|all| all.iter().find(|condition| condition.type_ == kind).map(|condition| condition.status.as_str()));
            if before != after {
                let reason = if after == Some("True") { if_true } else { if_false };
                self.agent.recorder.node(name, EventKind::Normal, reason, format!("Node {name} status is now: {reason}"));
            }
        }
    }

    async fn report(&mut self) -> Result<(), kube::Error> {
        let images = (!self.images.is_empty()).then(|| self.images.clone());
        let mut status = NodeStatus { conditions: Some(self.conditions.clone()), images, ..self.fixed_status() };
        if self.agent.config.has_cloud_provider && self.has_addresses {
            status.addresses = None;
        }
        let mut patch = json!({ "status": status });
        let (drivers, version) = self.driver_status();
        drivers.write_to(&mut patch["status"]);
        // Addresses would be merged by their type, which is the same for IPv4 and IPv6.
        if let Some(addresses) = patch["status"].get_mut("addresses").and_then(|addresses| addresses.as_array_mut()) {
            addresses.push(json!({ "$patch": "replace" }));
        }
        match self.nodes.patch_status(&self.agent.config.name, &PatchParams::default(), &Patch::Strategic(&patch)).await {
            Ok(Lean(node)) => {
                self.next_report = Some(Instant::now() + self.jitter.around(self.agent.config.status_report_interval));
                self.adopt(&node).await;
                self.confirm_in_use(version);
                Ok(())
            }
            Err(kube::Error::Api(refusal)) if refusal.code == 404 => {
                tracing::warn!(node = self.agent.config.name, "the Node object was deleted; registering again");
                Box::pin(self.register()).await
            }
            Err(error) => Err(error),
        }
    }

    fn driver_status(&self) -> (DriverStatus, u64) {
        self.agent.drivers.as_ref().map(NodeDrivers::status).unwrap_or_default()
    }

    fn confirm_in_use(&self, version: u64) {
        if let Some(drivers) = &self.agent.drivers {
            drivers.volumes.confirm_in_use(version);
        }
    }

    /// Takes over the Node's uid, its address ranges, its volumes and what admission needs.
    async fn adopt(&mut self, node: &Node) {
        self.revision = revision(&node.metadata);
        self.has_addresses = node.status.iter().flat_map(|status| &status.addresses).any(|all| !all.is_empty());
        self.drivers = self.driver_status().0.as_stored_in(node);
        self.agent.node.send_replace(Some(Arc::new(NodeView::new(node, self.agent.allocatable, self.agent.config.max_pods))));
        let uid = node.metadata.uid.clone();
        let before = std::mem::replace(&mut *self.agent.node_uid.write(), uid.clone());
        let spec = node.spec.as_ref();
        let ranges = spec.and_then(|spec| spec.pod_cidrs.clone()).unwrap_or_default();
        let cidrs = if ranges.is_empty() { spec.and_then(|spec| spec.pod_cidr.clone()).into_iter().collect() } else { ranges };
        if cidrs.is_empty() {
            if before.is_some() && before != uid {
                // This is a new Node object. The range of the old one may belong to another node by now.
                self.agent.pod_cidrs.send_replace(None);
            }
            return;
        }
        if self.agent.pod_cidrs.borrow().as_ref() == Some(&cidrs) {
            return;
        }
        match self.agent.runtime.update_pod_cidrs(&cidrs).await {
            Ok(()) => drop(self.agent.pod_cidrs.send_replace(Some(cidrs))),
            Err(error) => {
                tracing::warn!(%error, "failed to set the node's pod address range; retrying");
                self.must_read = Some(Freshness::Latest);
            }
        }
    }

    fn fixed_status(&self) -> NodeStatus {
        let config = &self.agent.config;
        object::fixed_status(
            config,
            self.agent.capacity,
            self.agent.allocatable,
            &self.agent.facts,
            machine::system_info(&config.kubelet_version, self.agent.runtime_version.clone()),
        )
    }

    async fn evaluate_conditions(&self) -> Vec<UntimedCondition> {
        object::evaluate_conditions(&self.health().await)
    }

    async fn health(&self) -> Health {
        let has_range = self.agent.pod_cidrs.borrow().is_some() || !self.agent.runtime.needs_pod_cidrs();
        let runtime_error = match has_range {
            true => self.agent.runtime.ready().await.err().map(|error| error.to_string()),
            false => Some(NO_POD_CIDR.to_owned()),
        };
        let is_shutting_down = self.agent.config.is_shutting_down();
        Health { runtime_error, is_shutting_down, pressure: self.agent.pressure.borrow().clone() }
    }

    async fn images(&self) -> Vec<k8s_openapi::api::core::v1::ContainerImage> {
        self.agent.runtime.list_images().await.map(|images| object::images(&images)).unwrap_or_default()
    }
}
