//! Reconciles one node at a time, so that all its volumes share one write of its status. The caches only tell which volumes have
//! something to do. Their steps follow from live reads.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::{BoxFuture, join_all, try_join_all};
use k8s_openapi::api::{core::v1::Node, storage::v1::VolumeAttachment};
use kube::{Api, Client};
use parking_lot::Mutex;
use trireme_controlloop::{
    Change, ControllerError, Informer, Next, ObjectKey, WorkQueue,
    error::{Doing, message},
    meta::name,
};
use trireme_placement::{
    pod_summary::PodSummary,
    volumes::{Claim, Volume, VolumeExt, attachment::driver_and_handle},
};
use trireme_primitives::clock::Clock;

use super::{
    demand::{Demand, Wanted},
    holders::Holders,
    node_state::NodeState,
    plan::{Attachment, AttachmentAction, AttachmentFacts, Need, next_step},
    reports::{
        MAX_PODS_IN_EVENT, Reports, SLOW_DRIVER_THRESHOLD, {self},
    },
    writes,
};
use crate::{common::owned, context::ControllerContext};

/// The controller's name in logs and events.
pub const NAME: &str = "attachdetach-controller";

/// A pass mostly waits for the API server, and the volumes of a lost zone move to many nodes at once.
const WORKERS: usize = 16;
const CONCURRENT_REQUESTS: usize = 32;

struct Controller {
    client: Client,
    clock: Arc<dyn Clock>,
    /// Has the names of nodes.
    queue: Arc<WorkQueue<String>>,
    nodes: Arc<Informer<Node>>,
    attachments: Arc<Informer<VolumeAttachment>>,
    demand: Demand,
    holders: Mutex<Holders>,
    reports: Reports,
}

/// One pass over a node.
struct Pass<'a> {
    node: &'a str,
    wanted: &'a BTreeMap<String, Wanted>,
    state: NodeState,
}

/// A volume of the node, by its unique name.
struct Observed {
    volume: String,
    attachment: Option<Arc<VolumeAttachment>>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        clock: context.clock.clone(),
        queue: WorkQueue::new(NAME, context.seed),
        nodes: context.informers.get(),
        attachments: context.informers.get(),
        demand: Demand::new(&context.informers),
        holders: Mutex::default(),
        reports: Reports::new(context.recorder.clone()),
    });
    let demand = &controller.demand;
    context
        .control_loop(&controller, &controller.queue)
        .on(&demand.pods, Controller::pod_changed)
        .on(&controller.attachments, Controller::attachment_changed)
        .on_later(&controller.nodes, Controller::node_changed)
        .on_later(&demand.claims, Controller::claim_changed)
        .on_later(&demand.volumes, Controller::volume_changed)
        .on_later(&demand.drivers, |controller, _| controller.queue_all(controller.demand.all_nodes()))
        .before_work(Controller::record_listed_volumes)
        .workers(WORKERS)
        .run(|controller, node| async move { controller.reconcile(&node).await })
}

impl Controller {
    fn queue_all(&self, nodes: impl IntoIterator<Item = String>) {
        for node in nodes {
            self.queue.add(node);
        }
    }

    fn pod_changed(&self, change: &Change<PodSummary>) {
        self.queue_all(self.demand.observe(change));
    }

    fn attachment_changed(&self, change: &Change<VolumeAttachment>) {
        let attachment = change.object();
        if let Some(volume) = writes::volume_of(attachment) {
            self.holders.lock().record(&attachment.spec.node_name, volume);
        }
        self.queue.add(attachment.spec.node_name.clone());
    }

    fn node_changed(&self, change: &Change<Node>) {
        if !matches!(change, Change::Updated { old, new } if NodeState::of(old) == NodeState::of(new)) {
            self.queue.add(name(&change.object().metadata).to_owned());
        }
    }

    fn claim_changed(&self, change: &Change<Claim>) {
        self.queue_all(self.demand.nodes_using(&ObjectKey::of(&**change.object())));
    }

    fn volume_changed(&self, change: &Change<Volume>) {
        if let Some(claim) = change.object().claim_key() {
            self.queue_all(self.demand.nodes_using(&claim));
        }
    }

    /// Only at the start: later entries are the controller's own, and a node must not take a volume by listing it.
    fn record_listed_volumes(&self) {
        for node in self.nodes.list() {
            let node_name = name(&node.metadata);
            for volume in NodeState::of(&node).listed {
                self.holders.lock().record(node_name, &volume);
                self.queue.add(node_name.to_owned());
            }
        }
    }

    async fn reconcile(&self, node: &str) -> Result<Next, ControllerError> {
        let wanted = self.demand.on_node(node);
        let state = self.nodes.get(&ObjectKey::new("", node)).map(|node| NodeState::of(&node)).unwrap_or_default();
        let mut volumes = self.holders.lock().volumes_of(node);
        volumes.extend(wanted.keys().chain(&state.listed).cloned());
        let pass = Pass { node, wanted: &wanted, state };
        let mut unsettled: Vec<Observed> = volumes.into_iter().map(|volume| self.read_cached(node, volume)).collect();
        let has_waiting_pods = self.report_waiting_pods(&pass, &unsettled);
        unsettled.retain(|observed| self.plan(&pass, observed).is_some());
        if unsettled.is_empty() {
            return Ok(if has_waiting_pods { Next::After(SLOW_DRIVER_THRESHOLD / 3) } else { Next::Done });
        }
        self.settle(node, &wanted, &unsettled).await?;
        // Until the caches show the result. They may never see an attachment that exists only for a moment.
        Ok(Next::Retry)
    }

    fn read_cached(&self, node: &str, volume: String) -> Observed {
        let attachment = writes::attachment_of(&volume, node).and_then(|name| self.attachments.get(&ObjectKey::new("", name)));
        Observed { volume, attachment }
    }

    async fn read_live(&self, node: &str, volume: &str) -> Result<Observed, ControllerError> {
        let attachments = Api::<VolumeAttachment>::all(self.client.clone());
        let attachment = match writes::attachment_of(volume, node) {
            Some(name) => attachments.get_opt(&name).await.doing(|| format!("reading attachment {name}"))?,
            None => None,
        };
        Ok(Observed { volume: volume.to_owned(), attachment: attachment.map(Arc::new) })
    }

    fn plan(&self, pass: &Pass<'_>, Observed { volume, attachment }: &Observed) -> Option<AttachmentAction> {
        let mut holders = self.holders.lock();
        let need = match pass.wanted.get(volume) {
            None => Need::None,
            Some(_) if !pass.state.takes_volumes => Need::Frozen,
            Some(wanted) if holders.wait_for_rival(pass.node, &wanted.volume).is_some() => Need::Blocked,
            Some(_) => Need::Now,
        };
        let is_csi = driver_and_handle(volume).is_some();
        next_step(AttachmentFacts {
            need,
            attachment: if is_csi { Attachment::of(attachment.as_deref()) } else { Attachment::NotUsed },
            is_listed: pass.state.listed.contains(volume),
            is_in_use: pass.state.in_use.contains(volume),
            is_held: holders.holds(pass.node, volume),
        })
    }

    /// Returns whether a pod waits for a driver or for another node.
    fn report_waiting_pods(&self, pass: &Pass<'_>, volumes: &[Observed]) -> bool {
        let mut problems = Vec::new();
        let mut has_waiting_pods = false;
        for Observed { volume, attachment } in volumes {
            if !pass.state.takes_volumes {
                continue;
            }
            let Some(wanted) = pass.wanted.get(volume) else { continue };
            let problem = match attachment.as_deref() {
                Some(attachment) if Attachment::of(Some(attachment)) == Attachment::Attached => continue,
                Some(attachment) => reports::driver_failure(&wanted.volume, attachment, self.clock.now()),
                None if pass.state.listed.contains(volume) => continue,
                None => self.describe_rival(pass.node, wanted),
            };
            has_waiting_pods = true;
            problems.extend(problem.map(|message| (wanted, message)));
        }
        self.reports.still_waiting(pass.node, &problems);
        has_waiting_pods
    }

    fn describe_rival(&self, node: &str, wanted: &Wanted) -> Option<String> {
        let rival = self.holders.lock().wait_for_rival(node, &wanted.volume)?;
        let leaving = self.read_cached(&rival, wanted.volume.unique_name.clone()).attachment;
        if let Some(leaving) = leaving.filter(|attachment| Attachment::of(Some(attachment)) == Attachment::Deleting) {
            return reports::driver_failure(&wanted.volume, &leaving, self.clock.now());
        }
        let pods = wanted.claim.as_ref().map(|claim| self.demand.pods_using(claim, &rival, MAX_PODS_IN_EVENT));
        Some(reports::multi_attach_error(&wanted.volume, &rival, &pods.unwrap_or_default()))
    }

    /// Takes one step for each volume. A volume that fails does not hold up the others.
    async fn settle(&self, node: &str, wanted: &BTreeMap<String, Wanted>, unsettled: &[Observed]) -> Result<(), ControllerError> {
        let mut volumes = Vec::new();
        for some in unsettled.chunks(CONCURRENT_REQUESTS) {
            volumes.extend(try_join_all(some.iter().map(|observed| self.read_live(node, &observed.volume))).await?);
        }
        // Last, so that the node has little time to change before its status is written.
        let live_node = Api::<Node>::all(self.client.clone()).get_opt(node).await.doing(|| format!("reading node {node}"))?;
        let pass = Pass { node, wanted, state: live_node.as_ref().map(NodeState::of).unwrap_or_default() };
        let steps: Vec<(AttachmentAction, &Observed)> =
            volumes.iter().filter_map(|observed| Some((self.plan(&pass, observed)?, observed))).collect();
        let mut outcomes = Vec::new();
        if let Some(live_node) = &live_node {
            outcomes.push(self.update_list(&pass, live_node, &steps).await);
        }
        for some in steps.chunks(CONCURRENT_REQUESTS) {
            outcomes.extend(join_all(some.iter().map(|(step, observed)| self.update_attachment(&pass, *step, observed))).await);
        }
        outcomes.into_iter().collect()
    }

    async fn update_list(
        &self,
        pass: &Pass<'_>,
        node: &Node,
        steps: &[(AttachmentAction, &Observed)],
    ) -> Result<(), ControllerError> {
        let mut listed: BTreeSet<String> = pass.state.listed.clone();
        let mut added = Vec::new();
        for (step, observed) in steps {
            match (step, pass.wanted.get(&observed.volume)) {
                (AttachmentAction::List, Some(wanted)) if self.may_list(pass.node, wanted, observed) => {
                    listed.insert(observed.volume.clone());
                    added.push(wanted);
                }
                (AttachmentAction::Unlist, _) => _ = listed.remove(&observed.volume),
                _ => {}
            }
        }
        if listed != pass.state.listed && writes::list_volumes(&self.client, node, &listed).await? == Next::Done {
            for wanted in added {
                self.reports.succeeded(wanted);
            }
        }
        Ok(())
    }

    fn may_list(&self, node: &str, wanted: &Wanted, observed: &Observed) -> bool {
        let mut holders = self.holders.lock();
        if observed.attachment.is_none() {
            return holders.acquire(node, &wanted.volume);
        }
        holders.record(node, &observed.volume);
        true
    }

    async fn update_attachment(
        &self,
        pass: &Pass<'_>,
        step: AttachmentAction,
        observed: &Observed,
    ) -> Result<(), ControllerError> {
        match (step, pass.wanted.get(&observed.volume), &observed.attachment) {
            (AttachmentAction::Attach, Some(wanted), _) => self.attach(pass.node, wanted).await,
            (AttachmentAction::Detach, _, Some(attachment)) => {
                owned::delete(&Api::all(self.client.clone()), &**attachment).await.map(drop)
            }
            (AttachmentAction::Release, ..) => {
                let waiting = self.holders.lock().release(pass.node, &observed.volume);
                self.queue_all(waiting);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    async fn attach(&self, node: &str, wanted: &Wanted) -> Result<(), ControllerError> {
        if !self.holders.lock().acquire(node, &wanted.volume) {
            return Ok(());
        }
        let created = writes::create_attachment(&self.client, node, &wanted.volume).await;
        if let Err(ControllerError::Api { source, .. }) = &created {
            self.reports.failed(wanted, &reports::attach_failure(&wanted.volume, &message(source)));
        }
        created.map(drop)
    }
}
