//! The DaemonSet controller: follows which nodes each set wants, and carries out the plan for one set.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::{
    api::{
        apps::v1::{ControllerRevision, DaemonSet, DaemonSetSpec},
        core::v1::{Node, PodSpec},
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use kube::ResourceExt;
use parking_lot::Mutex;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    meta::{is_deleting, name, namespace},
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::clock::Clock;

use super::{
    back_off::BackOff,
    eligibility::{Eligibility, NodeRules, affects_eligibility},
    observed::{Observed, group_by_node},
    plan::{Plan, plan},
    pod::{TemplateLabels, new_pod, target_node},
};
use crate::{
    common::{placed::FollowPlacements, pod_status},
    context::ControllerContext,
    pod_control::{
        BURST_PODS, PodControl, PodOwner, PodWriteError, next_availability,
        revision_history::{History, REVISION_LABEL, RevisionOwner, revision_of},
    },
};

pub const NAME: &str = "daemonset-controller";

impl PodOwner for DaemonSet {
    fn selector(&self) -> LabelSelector {
        self.spec.as_ref().map(|spec| spec.selector.clone()).unwrap_or_default()
    }
}

impl RevisionOwner for DaemonSet {
    const HASH_LABEL: &'static str = REVISION_LABEL;

    fn collision_count(&self) -> Option<i32> {
        self.status.as_ref()?.collision_count
    }

    fn history_limit(&self) -> Option<i32> {
        self.spec.as_ref()?.revision_history_limit
    }

    fn pod_label(revision: &ControllerRevision) -> &str {
        revision.labels().get(REVISION_LABEL).map_or(name(&revision.metadata), String::as_str)
    }
}

/// What the controller keeps about one generation of a set, so that it checks all nodes only once.
struct SetState {
    uid_and_generation: (Option<String>, Option<i64>),
    rules: NodeRules,
    wanted_nodes: BTreeSet<String>,
    back_off: BackOff,
}

#[derive(Default)]
struct TrackedSet {
    /// A worker takes it for the time of a reconcile.
    state: Option<SetState>,
    /// The nodes that the state does not reflect yet.
    changed_nodes: BTreeSet<String>,
}

struct Controller {
    control: Arc<PodControl<DaemonSet>>,
    history: History<DaemonSet>,
    nodes: Arc<Informer<Node>>,
    tracked: Mutex<HashMap<ObjectKey, TrackedSet>>,
    queue: Arc<WorkQueue<ObjectKey>>,
    recorder: Recorder,
    clock: Arc<dyn Clock>,
}

pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let queue = WorkQueue::new(NAME, context.seed);
    let control = PodControl::new(&context, &queue);
    let controller = Arc::new(Controller {
        history: History::new(&context, &control),
        control,
        nodes: context.informers.get(),
        tracked: Mutex::default(),
        queue,
        recorder: context.recorder.clone(),
        clock: context.clock.clone(),
    });
    context
        .control_loop(&controller, &controller.queue)
        .reads(&controller.control.owners)
        .except_placed(&context.config.placed, &controller.control.owners)
        .reads(&controller.control.pods)
        .reads(&controller.history.cache)
        .on(&controller.nodes, Controller::node_changed)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

impl Controller {
    fn node_changed(&self, change: &Change<Node>) {
        if matches!(change, Change::Updated { old, new } if !affects_eligibility(old, new)) {
            return;
        }
        for (key, tracked) in self.tracked.lock().iter_mut() {
            tracked.changed_nodes.insert(change.object().name_any());
            self.queue.add(key.clone());
        }
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let set = self.control.owners.get(key).filter(|set| !is_deleting(&set.metadata));
        let Some(set @ DaemonSet { spec: Some(spec), .. }) = set.as_deref() else {
            self.tracked.lock().remove(key);
            return Ok(Next::Done);
        };
        let mut state = self.take_state(set, spec);
        let outcome = self.reconcile_pods(set, spec, &mut state).await;
        self.tracked.lock().entry(key.clone()).or_default().state = Some(state);
        outcome
    }

    fn take_state(&self, set: &DaemonSet, spec: &DaemonSetSpec) -> SetState {
        let TrackedSet { state, mut changed_nodes } = std::mem::take(self.tracked.lock().entry(ObjectKey::of(set)).or_default());
        let uid_and_generation = (set.uid(), set.metadata.generation);
        let mut state = state.filter(|state| state.uid_and_generation == uid_and_generation).unwrap_or_else(|| {
            changed_nodes = self.nodes.list().iter().map(|node| node.name_any()).collect();
            let rules = NodeRules::new(spec.template.spec.as_ref().unwrap_or(&PodSpec::default()));
            SetState { uid_and_generation, rules, wanted_nodes: BTreeSet::new(), back_off: BackOff::default() }
        });
        for node in changed_nodes {
            match self.eligibility(&state.rules, &node) {
                Eligibility::Wanted => state.wanted_nodes.insert(node),
                _ => state.wanted_nodes.remove(&node),
            };
        }
        state
    }

    fn eligibility(&self, rules: &NodeRules, node: &str) -> Eligibility {
        self.nodes.get(&ObjectKey::new("", node)).map_or(Eligibility::NoSuchNode, |node| rules.check(&node))
    }

    async fn reconcile_pods(&self, set: &DaemonSet, spec: &DaemonSetSpec, state: &mut SetState) -> Result<Next, ControllerError> {
        let revisions = self.history.record(set, &spec.template).await?;
        let may_act = self.control.may_act(set);
        let pods = self.control.claim(set, |_| true).await?;
        let observed = Observed {
            spec,
            labels: TemplateLabels::new(set, DaemonSet::pod_label(&revisions.newest)),
            nodes: group_by_node(&state.wanted_nodes, &pods, |node| self.eligibility(&state.rules, node)),
            now: self.clock.now(),
        };
        let applied = if may_act { self.apply(set, &observed, &mut state.back_off).await } else { Ok(()) };
        let status = Some(observed.status(set, revisions.collision_count));
        if status != set.status {
            self.control.write_status(&DaemonSet { status, ..set.clone() }).await?;
        }
        if may_act {
            let in_use = pods.iter().map(|pod| revision_of(pod)).collect();
            self.history.prune(set, &revisions, &in_use).await?;
        }
        applied?;
        Ok(next_availability(&pods, spec.min_ready_seconds.unwrap_or(0), observed.now).map_or(Next::Done, Next::After))
    }

    async fn apply(&self, set: &DaemonSet, observed: &Observed<'_>, back_off: &mut BackOff) -> Result<(), PodWriteError> {
        let Plan { create, mut delete, finished } = plan(observed);
        back_off.expire(observed.now);
        delete
            .extend(finished.into_iter().filter(|pod| self.begin_replacement(set, pod, back_off, observed.now)).take(BURST_PODS));
        let pods = create.into_iter().map(|node| new_pod(set, &observed.spec.template, observed.labels, node));
        let created = self.control.create(set, pods).await;
        created.and(self.control.delete(set, &delete).await)
    }

    /// Returns whether a pod that has ended may be deleted now. If not, the set is queued for then.
    fn begin_replacement(&self, set: &DaemonSet, pod: &PodSummary, back_off: &mut BackOff, now: Timestamp) -> bool {
        let node = target_node(pod).unwrap_or_default();
        if let Err(wait) = back_off.try_replace(node, now) {
            self.queue.add_after(ObjectKey::of(set), wait);
            return false;
        }
        let (kind, reason, state, verb) = match pod_status::phase(pod) {
            "Failed" => (EventKind::Warning, "FailedDaemonPod", "failed", "kill"),
            _ => (EventKind::Normal, "SucceededDaemonPod", "succeeded", "delete"),
        };
        let namespace = namespace(&pod.metadata);
        let pod = name(&pod.metadata);
        let text = format!("Found {state} daemon pod {namespace}/{pod} on node {node}, will try to {verb} it");
        self.recorder.event(set, kind, reason, text);
        true
    }
}
