//! Follows the reports and the heartbeats of nodes, and makes a node Unknown as soon as the evidence says that its machine is
//! gone. From there on, the node controller does what it does after a grace period, except that it does not evict pods any
//! sooner.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::StreamExt;
use k8s_openapi::{
    api::{coordination::v1::Lease, core::v1::Node},
    apimachinery::pkg::apis::meta::v1::MicroTime,
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};
use trireme_controlloop::{
    Change, Informer, ObjectKey,
    meta::{name, namespace},
    weak_handler,
};
use trireme_placement::{
    nodes::is_ready,
    zones::{DrillSpec, Link, NODE_LEASE_NAMESPACE, ProbeReport, ZoneCondition, zone_label},
};

use super::evidence::{Evidence, NodeFacts, Verdict};
use crate::{common::pause, context::ControllerContext, node_lifecycle::mark_unknown};

const JUDGE_INTERVAL: Duration = Duration::from_millis(100);
const CONCURRENT_REQUESTS: usize = 16;

pub struct Suspicion {
    context: ControllerContext,
    nodes: Arc<Informer<Node>>,
    leases: Arc<Informer<Lease>>,
    evidence: Mutex<Evidence>,
    has_new_evidence: Notify,
    /// For the tracker, whose conditions follow from the reports.
    pub has_new_report: Notify,
    /// The machines and zones whose loss the witnesses confirm.
    pub verdict: watch::Sender<Arc<Verdict>>,
}

impl Suspicion {
    pub fn start(context: &ControllerContext) -> Arc<Suspicion> {
        let suspicion = Arc::new(Suspicion {
            context: context.clone(),
            nodes: context.informers.get(),
            leases: context.informers.get(),
            evidence: Mutex::default(),
            has_new_evidence: Notify::new(),
            has_new_report: Notify::new(),
            verdict: watch::Sender::default(),
        });
        suspicion.leases.on_change(weak_handler(&suspicion, Suspicion::lease_changed));
        suspicion.nodes.on_later_change(weak_handler(&suspicion, Suspicion::node_changed));
        suspicion
    }

    fn lease_changed(&self, change: &Change<Lease>) {
        let lease = change.object();
        if namespace(&lease.metadata) != NODE_LEASE_NAMESPACE {
            return;
        }
        let node = name(&lease.metadata);
        let mut evidence = self.evidence.lock();
        match change {
            Change::Deleted(_) => return evidence.forget(node),
            Change::Updated { old, .. } if renew_time(old) != renew_time(lease) => {
                evidence.hear(node, Instant::now(), self.heartbeat_interval(Some(lease)));
            }
            Change::Added(_) | Change::Updated { .. } => {}
        }
        if evidence.set_report(node, ProbeReport::of(lease)) {
            self.has_new_evidence.notify_one();
            self.has_new_report.notify_one();
        }
    }

    /// Only a node itself makes its Node ready, so that is a heartbeat too. Readiness also decides whose reports count, and
    /// against whom.
    fn node_changed(&self, change: &Change<Node>) {
        let Change::Updated { old, new } = change else { return };
        if is_ready(old) != is_ready(new) {
            self.has_new_evidence.notify_one();
        }
        if !is_ready(old) && is_ready(new) {
            let node = name(&new.metadata);
            let lease = self.leases.get(&ObjectKey::new(NODE_LEASE_NAMESPACE, node));
            self.evidence.lock().hear(node, Instant::now(), self.heartbeat_interval(lease.as_deref()));
        }
    }

    /// Kubelets and node agents renew their Leases four times within their duration.
    fn heartbeat_interval(&self, lease: Option<&Lease>) -> Duration {
        let seconds = lease.and_then(|lease| lease.spec.as_ref()?.lease_duration_seconds?.try_into().ok());
        seconds.map_or(self.context.config.node_grace, Duration::from_secs) / 4
    }

    /// Runs until it is dropped.
    pub async fn run(&self) {
        tokio::join!(self.nodes.synced(), self.leases.synced());
        loop {
            let nodes = self.nodes.list();
            self.evidence.lock().set_masters(&self.context.config.masters.list());
            let verdict = Arc::new(self.evidence.lock().judge(&facts(&nodes), Instant::now()));
            self.verdict.send_if_modified(|before| std::mem::replace(before, verdict.clone()) != verdict);
            let suspects = nodes.iter().filter(|node| is_ready(node) && verdict.suspects.contains(name(&node.metadata)));
            futures::stream::iter(suspects).for_each_concurrent(CONCURRENT_REQUESTS, |node| self.suspect(node)).await;
            sleep(pause::after_nodes(nodes.len(), JUDGE_INTERVAL)).await;
            if !self.evidence.lock().has_accusations() {
                self.has_new_evidence.notified().await;
            }
        }
    }

    async fn suspect(&self, node: &Node) {
        let ControllerContext { client, recorder, clock, config, .. } = &self.context;
        if mark_unknown(client, recorder, node, clock.now()).await {
            tracing::info!(node = name(&node.metadata), "other nodes can no longer reach this node's machine");
            config.zone_metrics.suspected_nodes.inc();
        }
    }

    pub fn takes_part_in_drills(&self, node: &str, drill: &DrillSpec) -> bool {
        self.evidence.lock().report(node).is_some_and(|report| !report.hollow && (report.partial_drills || !drill.is_partial()))
    }

    pub fn links(&self, nodes: &[Arc<Node>]) -> BTreeMap<String, Vec<Link>> {
        self.evidence.lock().links(&facts(nodes))
    }

    pub fn fast_failover<'a>(&self, nodes: &[Arc<Node>], labels: impl Iterator<Item = &'a str>) -> Vec<ZoneCondition> {
        self.evidence.lock().fast_failover(&facts(nodes), labels)
    }
}

fn renew_time(lease: &Lease) -> Option<&MicroTime> {
    lease.spec.as_ref()?.renew_time.as_ref()
}

fn facts(nodes: &[Arc<Node>]) -> Vec<NodeFacts<'_>> {
    nodes.iter().map(|node| NodeFacts { name: name(&node.metadata), zone: zone_label(node), is_ready: is_ready(node) }).collect()
}
