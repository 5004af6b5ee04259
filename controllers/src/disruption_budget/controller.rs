//! The disruption controller: its event handlers, and the reconcile of one budget.

use std::{sync::Arc, time::Duration};

use futures::{
    FutureExt,
    future::{BoxFuture, join},
};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::{Api, Client, api::PostParams};
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_not_found},
    informer::Watched,
    meta::{controller_of, uid},
};
use trireme_placement::{disruption_budget::DisruptionBudget, pod_summary::PodSummary};
use trireme_primitives::clock::Clock;

use super::{
    covered_pods::CoveredPods,
    owners::Owners,
    stale_targets,
    status::{
        Plan, is_relative, {self},
    },
};
use crate::{common::deadline::next_pass, context::ControllerContext};

/// The controller's name in logs and events.
pub const NAME: &str = "disruption-controller";

/// How often owners are read that no informer has.
const POLL_INTERVAL: Duration = Duration::from_secs(30);

struct Controller {
    client: Client,
    budgets: Arc<Informer<DisruptionBudget>>,
    pods: Arc<Informer<PodSummary>>,
    covered: CoveredPods,
    owners: Owners,
    queue: Arc<WorkQueue<ObjectKey>>,
    recorder: Recorder,
    clock: Arc<dyn Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let informers = &context.informers;
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        budgets: informers.get(),
        pods: informers.get(),
        covered: CoveredPods::default(),
        owners: Owners {
            client: context.client.clone(),
            deployments: informers.get(),
            replica_sets: informers.get(),
            stateful_sets: informers.get(),
            replication_controllers: informers.get(),
        },
        queue: WorkQueue::new(NAME, context.seed),
        recorder: context.recorder.clone(),
        clock: context.clock.clone(),
    });
    let budgets = context
        .control_loop(&controller, &controller.queue)
        .reconciles(&controller.budgets)
        .on_later(&controller.pods, Controller::pod_changed)
        .on(&controller.owners.deployments, Controller::owner_changed)
        .on(&controller.owners.replica_sets, Controller::owner_changed)
        .on(&controller.owners.stateful_sets, Controller::owner_changed)
        .on(&controller.owners.replication_controllers, Controller::owner_changed)
        .run(|controller, key| async move { controller.reconcile(&key).await });
    join(budgets, stale_targets::start(&context)).map(drop).boxed()
}

impl Controller {
    fn pod_changed(&self, change: &Change<PodSummary>) {
        let affected = self.covered.apply(change);
        if affected.iter().filter(|(_, selects)| *selects).count() > 1 {
            let message = "The pod matches multiple PodDisruptionBudgets, so it cannot be evicted";
            self.recorder.event(&**change.object(), EventKind::Warning, "MultiplePodDisruptionBudgets", message);
        }
        for (budget, _) in affected {
            self.queue.add(budget);
        }
    }

    /// An owner that is scaled up changes its budget even if it cannot create the pods. Any one of its pods leads to that budget.
    fn owner_changed<K: Watched>(&self, change: &Change<K>) {
        let Change::Updated { old, new } = change else { return };
        if old.meta().generation == new.meta().generation {
            return;
        }
        let sets = self.owners.replica_sets.controlled_by(uid(new.meta()));
        for owner in sets.iter().map(|set| &set.metadata).chain([new.meta()]) {
            if let Some(pod) = self.pods.controlled_by(uid(owner)).first() {
                for budget in self.covered.budgets_of(&ObjectKey::of(&**pod)) {
                    self.queue.add(budget);
                }
            }
        }
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let budget = self.budgets.get(key);
        let pods = if let Some(selector) = budget.as_ref().and_then(|budget| budget.spec.selector.as_ref()) {
            self.covered.of(key, selector, &self.pods)
        } else {
            self.covered.forget(key);
            Vec::new()
        };
        let Some(budget) = budget.as_deref() else { return Ok(Next::Done) };
        let Plan { status, not_deleted, wake_at } = self.plan(budget, &pods).await;
        if status != budget.status {
            let next =
                PodDisruptionBudget { metadata: budget.metadata.clone(), spec: Some(budget.spec.clone()), status: Some(status) };
            let api: Api<PodDisruptionBudget> = Api::namespaced(self.client.clone(), &key.namespace);
            match api.replace_status(&key.name, &PostParams::default(), &next).await {
                Err(failure) if is_not_found(&failure) => return Ok(Next::Done),
                outcome => drop(outcome.doing(|| format!("writing the status of {key}"))?),
            }
            self.record_events(budget, &pods, &not_deleted);
        }
        Ok(next_pass(wake_at, self.clock.now()))
    }

    async fn plan(&self, budget: &DisruptionBudget, pods: &[Arc<PodSummary>]) -> Plan {
        let expected = self.owners.expected(if is_relative(&budget.spec) { pods } else { &[] }).await;
        if expected.as_ref().map_or(true, |expected| expected.needs_polling) {
            self.queue.add_after(ObjectKey::of(budget), POLL_INTERVAL);
        }
        match expected {
            Ok(expected) => status::count(budget, pods, expected.pods, self.clock.now()),
            Err(why) => {
                let message = format!("Failed to calculate the number of expected pods: {why}");
                self.recorder.event(budget, EventKind::Warning, "CalculateExpectedPodCountFailed", message);
                status::failed(budget, &why.to_string(), self.clock.now())
            }
        }
    }

    fn record_events(&self, budget: &DisruptionBudget, pods: &[Arc<PodSummary>], not_deleted: &[Arc<PodSummary>]) {
        if pods.is_empty() {
            self.recorder.event(budget, EventKind::Normal, "NoPods", "No matching pods found");
        }
        if is_relative(&budget.spec) && pods.iter().any(|pod| controller_of(&pod.metadata).is_none()) {
            let message =
                "Some selected pods have no controller, so the status may be wrong. Set .spec.minAvailable to an integer.";
            self.recorder.event(budget, EventKind::Warning, "UnmanagedPods", message);
        }
        for pod in not_deleted {
            let message = format!("Pod was expected by PDB {} to be deleted but it wasn't", ObjectKey::of(budget));
            self.recorder.event(&**pod, EventKind::Warning, "NotDeleted", message);
        }
    }
}
