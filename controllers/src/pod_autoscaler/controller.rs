//! Reads the scale and the metrics of each autoscaler at an interval, and writes what the plan decides.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use futures::future::BoxFuture;
use k8s_openapi::api::autoscaling::{v1::Scale, v2::HorizontalPodAutoscaler};
use kube::{Api, api::PostParams};
use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Next, ObjectKey, WorkQueue,
    error::{is_conflict, is_not_found, message},
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::selector::LabelSelector;

use super::{
    error::MetricError,
    history::History,
    metric::Metric,
    plan::{Plan, SelectorProblem},
    proposal::{Workload, tolerated},
    requests::{Requests, replicas_of},
};
use crate::context::ControllerContext;

pub const NAME: &str = "horizontal-pod-autoscaler";

/// Kubernetes takes 15 s. The window of the metrics comes on top, and a new pod should follow the load within 30 s.
const SYNC_INTERVAL: Duration = Duration::from_secs(10);
/// Each pass adds to the history, so frequent changes of a spec share one.
const SPEC_CHANGE_DELAY: Duration = Duration::from_secs(1);
/// After this time, a pass asks for no further metrics.
const METRICS_TIMEOUT: Duration = Duration::from_secs(20);
/// More than other controllers have, because a pass can wait seconds for a slow node or pod.
const WORKERS: usize = 30;
/// A selector is part of URLs, and is compared with the pods of all autoscalers in its namespace.
const SELECTOR_LIMIT_BYTES: usize = 8 << 10;

struct Controller {
    context: ControllerContext,
    queue: Arc<WorkQueue<ObjectKey>>,
    scalers: Arc<Informer<HorizontalPodAutoscaler>>,
    pods: Arc<Informer<PodSummary>>,
    requests: Requests,
    /// With the UID of the autoscaler. A pass takes its entry out.
    histories: Mutex<HashMap<ObjectKey, (Option<String>, History)>>,
    /// The selector of each autoscaler's target.
    selectors: Mutex<BTreeMap<ObjectKey, LabelSelector>>,
}

pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        queue: WorkQueue::new(NAME, context.seed),
        scalers: context.informers.get(),
        pods: context.informers.get(),
        requests: Requests::new(context.client.clone()),
        histories: Mutex::default(),
        selectors: Mutex::default(),
        context,
    });
    controller
        .context
        .control_loop(&controller, &controller.queue)
        .on(&controller.scalers, Controller::scaler_changed)
        .reads(&controller.pods)
        .workers(WORKERS)
        .run(|controller, key| async move { controller.reconcile(key).await })
}

impl Controller {
    fn scaler_changed(&self, change: &Change<HorizontalPodAutoscaler>) {
        let key = ObjectKey::of(&**change.object());
        match change {
            Change::Updated { old, new } if old.spec == new.spec => return,
            Change::Updated { old, new } if old.spec.scale_target_ref == new.spec.scale_target_ref => {}
            _ => drop(self.selectors.lock().remove(&key)),
        }
        self.queue.add_after(key, SPEC_CHANGE_DELAY);
    }

    /// A failed pass also waits for the interval, because a quick retry would scale twice for the same measurement.
    async fn reconcile(&self, key: ObjectKey) -> Result<Next, ControllerError> {
        let history = self.histories.lock().remove(&key);
        let Some(scaler) = self.scalers.get(&key) else {
            self.selectors.lock().remove(&key);
            return Ok(Next::Done);
        };
        let (_, mut history) = history.filter(|(uid, _)| *uid == scaler.metadata.uid).unwrap_or_default();
        let mut plan = Plan::new(&scaler, self.context.clock.now());
        match self.sync(&key, (*scaler).clone(), &mut plan, &mut history).await {
            Err(error) if !is_conflict(&error) && !is_not_found(&error) => {
                plan.warnings.push(("FailedUpdateStatus", message(&error)))
            }
            _ => {}
        }
        for (reason, message) in plan.warnings {
            self.context.recorder.event(&*scaler, EventKind::Warning, reason, message);
        }
        self.histories.lock().insert(key, (scaler.metadata.uid.clone(), history));
        Ok(Next::After(SYNC_INTERVAL))
    }

    async fn sync(
        &self,
        key: &ObjectKey,
        mut scaler: HorizontalPodAutoscaler,
        plan: &mut Plan<'_>,
        history: &mut History,
    ) -> kube::Result<()> {
        match self.requests.scale(&key.namespace, &plan.spec.scale_target_ref).await {
            Ok((path, scale)) => {
                if plan.begin(replicas_of(&scale)) {
                    self.follow_metrics(key, &scale, plan, history).await;
                }
                self.rescale(&mut scaler, &path, &scale, plan, history).await?;
            }
            Err(why) => {
                self.selectors.lock().remove(key);
                plan.failed_to_get_scale(&why);
            }
        }
        if scaler.status.as_ref() == Some(&plan.status) { Ok(()) } else { self.write_status(&mut scaler, plan).await }
    }

    async fn follow_metrics(&self, key: &ObjectKey, scale: &Scale, plan: &mut Plan<'_>, history: &mut History) {
        let status = scale.status.clone().unwrap_or_default();
        let selector = status.selector.unwrap_or_default();
        let pods = match self.own_pods(key, &selector) {
            Ok(pods) => pods,
            Err(problem) => return plan.refuse_selector(problem),
        };
        let workload =
            Workload { replicas: replicas_of(scale), existing: status.replicas, pods, tolerated: tolerated(plan.spec) };
        let metrics: Vec<Metric> = plan.spec.metrics.iter().flatten().filter_map(Metric::of).collect();
        let started = Instant::now();
        let mut proposals = Vec::new();
        for metric in metrics {
            let measured = if started.elapsed() < METRICS_TIMEOUT {
                self.requests.measure(&key.namespace, &selector, metric.source).await
            } else {
                Err(MetricError::TimedOut)
            };
            proposals
                .push((metric, measured.and_then(|measured| workload.propose(&metric, &measured, self.context.clock.now()))));
        }
        plan.follow_metrics(proposals, history);
    }

    /// The selected pods, unless the target of another autoscaler selects one of them, too.
    fn own_pods(&self, key: &ObjectKey, text: &str) -> Result<Vec<Arc<PodSummary>>, SelectorProblem> {
        if text.is_empty() {
            return Err(SelectorProblem::Missing);
        }
        if text.len() > SELECTOR_LIMIT_BYTES {
            return Err(SelectorProblem::Malformed(format!("it has more than {SELECTOR_LIMIT_BYTES} bytes")));
        }
        let selector = LabelSelector::parse(text).map_err(|error| SelectorProblem::Malformed(error.0))?;
        let mut pods = self.pods.list_in(&key.namespace);
        pods.retain(|pod| selector.matches(&pod.metadata.labels));
        let distinct_labels: BTreeSet<_> = pods.iter().map(|pod| &pod.metadata.labels).collect();
        let mut selectors = self.selectors.lock();
        selectors.insert(key.clone(), selector);
        let neighbours =
            selectors.range(ObjectKey::new(&key.namespace, "")..).take_while(|(other, _)| other.namespace == key.namespace);
        let mut others = neighbours.filter(|(other, _)| *other != key);
        match others.find(|(_, selector)| distinct_labels.iter().any(|labels| selector.matches(labels))) {
            Some((other, _)) => Err(SelectorProblem::Ambiguous { selector: text.to_owned(), scalers: format!("{key} {other}") }),
            None => Ok(pods),
        }
    }

    async fn rescale(
        &self,
        scaler: &mut HorizontalPodAutoscaler,
        path: &str,
        scale: &Scale,
        plan: &mut Plan<'_>,
        history: &mut History,
    ) -> kube::Result<()> {
        let Some(rescale) = plan.rescale.take() else { return Ok(()) };
        // The condition ScaledToZero is stored first: after a crash, the workload would otherwise stay at zero as if a user had
        // stopped it. On the way back, the write fails if the cached condition is out of date.
        if rescale.replicas == 0 || replicas_of(scale) == 0 {
            self.write_status(scaler, plan).await?;
        }
        match self.requests.set_replicas(path, scale, rescale.replicas).await {
            Ok(()) => {
                history.record_change(rescale.replicas - replicas_of(scale), self.context.clock.now());
                plan.rescaled(rescale.replicas);
                self.context.recorder.event(scaler, EventKind::Normal, "SuccessfulRescale", rescale.message);
            }
            Err(why) => plan.failed_to_rescale(&rescale, &why),
        }
        Ok(())
    }

    async fn write_status(&self, scaler: &mut HorizontalPodAutoscaler, plan: &Plan<'_>) -> kube::Result<()> {
        let key = ObjectKey::of(scaler);
        scaler.status = Some(plan.status.clone());
        let api = Api::<HorizontalPodAutoscaler>::namespaced(self.context.client.clone(), &key.namespace);
        *scaler = api.replace_status(&key.name, &PostParams::default(), scaler).await?;
        Ok(())
    }
}
