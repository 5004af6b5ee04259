//! Decides the replicas of a workload, and the status and the warnings of its autoscaler.

use jiff::Timestamp;
use k8s_openapi::{
    api::autoscaling::v2::{
        HorizontalPodAutoscaler, HorizontalPodAutoscalerCondition as Condition, HorizontalPodAutoscalerSpec as Spec,
        HorizontalPodAutoscalerStatus as Status,
    },
    apimachinery::pkg::apis::meta::v1::Time,
};

use super::{
    error::{MetricError, RequestError},
    history::History,
    metric::Metric,
    proposal::Proposal,
};

const ABLE: &str = "AbleToScale";
const ACTIVE: &str = "ScalingActive";
const LIMITED: &str = "ScalingLimited";
const AT_ZERO: &str = "ScaledToZero";

/// The conditions with a fixed message: reason, type, status and message.
#[rustfmt::skip]
const CONDITIONS: [[&str; 4]; 12] = [
    ["SucceededGetScale", ABLE, "True", "the HPA controller was able to get the target's current scale"],
    ["ReadyForNewScale", ABLE, "True", "recommended size matches current size"],
    ["ScaleUpStabilized", ABLE, "True",
        "recent recommendations were lower than current one, applying the lowest recent recommendation"],
    ["ScaleDownStabilized", ABLE, "True",
        "recent recommendations were higher than current one, applying the highest recent recommendation"],
    ["ScalingDisabled", ACTIVE, "False", "scaling is disabled since the replica count of the target is zero"],
    ["DesiredWithinRange", LIMITED, "False", "the desired count is within the acceptable range"],
    ["ScaleUpLimit", LIMITED, "True", "the desired replica count is increasing faster than the maximum scale rate"],
    ["ScaleDownLimit", LIMITED, "True", "the desired replica count is decreasing faster than the maximum scale rate"],
    ["TooManyReplicas", LIMITED, "True", "the desired replica count is more than the maximum replica count"],
    ["TooFewReplicas", LIMITED, "True", "the desired replica count is less than the minimum replica count"],
    ["ScaledToZero", AT_ZERO, "True", "the HPA controller scaled the workload to zero"],
    ["NotScaledToZero", AT_ZERO, "False", "the HPA controller did not scale the workload to zero"],
];

/// All controllers share one queue of events, and an autoscaler can have thousands of metrics.
const METRIC_WARNINGS_LIMIT: usize = 10;

pub struct Plan<'a> {
    pub spec: &'a Spec,
    pub status: Status,
    pub rescale: Option<Rescale>,
    /// Reasons and messages.
    pub warnings: Vec<(&'static str, String)>,
    now: Timestamp,
}

pub struct Rescale {
    pub replicas: i32,
    /// For the event.
    pub message: String,
}

impl<'a> Plan<'a> {
    pub fn new(scaler: &'a HorizontalPodAutoscaler, now: Timestamp) -> Self {
        Self { spec: &scaler.spec, status: scaler.status.clone().unwrap_or_default(), rescale: None, warnings: Vec::new(), now }
    }

    fn current(&self) -> i32 {
        self.status.current_replicas.unwrap_or(0)
    }

    fn min_replicas(&self) -> i32 {
        self.spec.min_replicas.unwrap_or(1)
    }

    /// Starts from the workload's replicas. Returns whether the metrics decide.
    pub fn begin(&mut self, current: i32) -> bool {
        self.status.current_replicas = Some(current).filter(|current| *current != 0);
        self.status.current_metrics = None;
        self.report("SucceededGetScale");
        self.leave_zero(current);
        if current == 0 && !self.has_scaled_to_zero() {
            self.status.desired_replicas = 0;
            self.report("ScalingDisabled");
        } else if current > self.spec.max_replicas {
            self.decide(self.spec.max_replicas, "Current number of replicas above Spec.MaxReplicas");
        } else if current < self.min_replicas() {
            self.decide(self.min_replicas(), "Current number of replicas below Spec.MinReplicas");
        } else {
            return true;
        }
        false
    }

    /// Follows the metric that needs the most replicas. While one metric fails, the others can only scale up.
    pub fn follow_metrics(&mut self, proposals: Vec<(Metric, Result<Proposal, MetricError>)>, history: &mut History) {
        let statuses = proposals.iter().map(|(metric, result)| result.as_ref().map(|found| metric.status(found.current.clone())));
        self.status.current_metrics = Some(statuses.map(Result::unwrap_or_default).collect());
        let failures: Vec<_> =
            proposals.iter().filter_map(|(metric, result)| Some(metric.failure(result.as_ref().err()?))).collect();
        self.warnings.extend(failures.iter().take(METRIC_WARNINGS_LIMIT).cloned());
        let valid = proposals.iter().filter_map(|(metric, result)| Some((metric, result.as_ref().ok()?.replicas)));
        let highest = valid.rev().max_by_key(|(_, replicas)| *replicas);
        if let Some((metric, recommended)) = highest.filter(|(_, replicas)| failures.is_empty() || *replicas >= self.current()) {
            let metric = metric.description();
            let message = format!("the HPA was able to successfully calculate a replica count from {metric}");
            self.set_condition(["ValidMetricFound", ACTIVE, "True", &message]);
            let replicas = self.limit(recommended, history);
            let why = if replicas > self.current() { &format!("{metric} above target") } else { "All metrics below target" };
            self.decide(replicas, why);
        } else if let Some((reason, why)) = failures.first() {
            self.set_condition([reason, ACTIVE, "False", &format!("the HPA was unable to compute the replica count: {why}")]);
            let message =
                format!("invalid metrics ({} invalid out of {}), first error is: {why}", failures.len(), proposals.len());
            self.warnings.push(("FailedComputeMetricsReplicas", message));
        }
    }

    fn limit(&mut self, recommended: i32, history: &mut History) -> i32 {
        let behavior = self.spec.behavior.as_ref();
        let min = self.min_replicas();
        let max = self.spec.max_replicas;
        let stable = history.stabilize(behavior, self.current(), recommended, self.now);
        self.report(match stable {
            _ if stable < recommended => "ScaleUpStabilized",
            _ if stable > recommended => "ScaleDownStabilized",
            _ => "ReadyForNewScale",
        });
        let (replicas, reason) = match history.reachable(behavior, self.current(), self.now) {
            (_, most) if most < stable.min(max) => (most, "ScaleUpLimit"),
            (fewest, _) if fewest > stable.max(min) => (fewest, "ScaleDownLimit"),
            _ if stable > max => (max, "TooManyReplicas"),
            _ if stable < min => (min, "TooFewReplicas"),
            _ => (stable, "DesiredWithinRange"),
        };
        self.report(reason);
        replicas
    }

    fn decide(&mut self, replicas: i32, why: &str) {
        self.status.desired_replicas = replicas;
        if replicas != self.current() {
            self.rescale = Some(Rescale { replicas, message: format!("New size: {replicas}; reason: {why}") });
        }
        if replicas == 0 {
            self.report("ScaledToZero");
        }
    }

    pub fn rescaled(&mut self, replicas: i32) {
        let message = format!("the HPA controller was able to update the target scale to {replicas}");
        self.set_condition(["SucceededRescale", ABLE, "True", &message]);
        self.status.last_scale_time = Some(Time(self.now));
        self.leave_zero(replicas);
    }

    pub fn failed_to_rescale(&mut self, rescale: &Rescale, why: &RequestError) {
        let message = format!("the HPA controller was unable to update the target scale: {why}");
        self.set_condition(["FailedUpdateScale", ABLE, "False", &message]);
        self.warnings.push(("FailedRescale", format!("{}; error: {why}", rescale.message)));
    }

    pub fn failed_to_get_scale(&mut self, why: &RequestError) {
        let message = format!("the HPA controller was unable to get the target's current scale: {why}");
        self.set_condition(["FailedGetScale", ABLE, "False", &message]);
        self.warnings.push(("FailedGetScale", why.to_string()));
    }

    pub fn refuse_selector(&mut self, problem: SelectorProblem) {
        let why = problem.to_string();
        let (event, reason, message) = match problem {
            SelectorProblem::Missing => ("SelectorRequired", "InvalidSelector", "the HPA target's scale is missing a selector"),
            SelectorProblem::Malformed(_) => ("InvalidSelector", "InvalidSelector", why.as_str()),
            SelectorProblem::Ambiguous { .. } => ("AmbiguousSelector", "AmbiguousSelector", why.as_str()),
        };
        self.set_condition([reason, ACTIVE, "False", message]);
        self.warnings.extend([(event, why.clone()), ("FailedComputeMetricsReplicas", why)]);
    }

    /// A workload at zero without this condition was stopped by a user, and stays there.
    fn has_scaled_to_zero(&self) -> bool {
        self.status.conditions.iter().flatten().any(|condition| condition.type_ == AT_ZERO && condition.status == "True")
    }

    fn leave_zero(&mut self, replicas: i32) {
        if replicas > 0 && self.has_scaled_to_zero() {
            self.report("NotScaledToZero");
        }
    }

    fn report(&mut self, reason: &str) {
        self.set_condition(CONDITIONS.into_iter().find(|[known, ..]| *known == reason).expect("a reason of the table"));
    }

    fn set_condition(&mut self, fields: [&str; 4]) {
        let [reason, type_, status, message] = fields.map(str::to_owned);
        let conditions = self.status.conditions.get_or_insert_default();
        let old = conditions.iter_mut().find(|old| old.type_ == type_);
        let since = old.as_ref().filter(|old| old.status == status).and_then(|old| old.last_transition_time.clone());
        let last_transition_time = since.or(Some(Time(self.now)));
        let new = Condition { type_, status, reason: Some(reason), message: Some(message), last_transition_time };
        match old {
            Some(old) => *old = new,
            None => conditions.push(new),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SelectorProblem {
    #[error("selector is required")]
    Missing,
    #[error("couldn't convert selector into a corresponding internal selector object: {0}")]
    Malformed(String),
    #[error("pods by selector {selector} are controlled by multiple HPAs: [{scalers}]")]
    Ambiguous { selector: String, scalers: String },
}
