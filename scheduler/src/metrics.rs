//! The `scheduler_*` metrics, with the names, labels and buckets of kube-scheduler. Only the leader's values change.

use std::time::Duration;

use prometheus_client::{
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

use crate::queue::{Attempts, PendingPods};

/// From this number on, the label `attempts` has one value, so that the number of series is limited.
const MAX_LABELLED_ATTEMPTS: u32 = 15;

type Labels = Vec<(&'static str, String)>;

/// How an attempt to schedule a pod has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AttemptResult {
    Scheduled,
    Unschedulable,
    Error,
}

impl AttemptResult {
    fn label(self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Unschedulable => "unschedulable",
            Self::Error => "error",
        }
    }
}

/// Clones share their values.
#[derive(Clone, Debug)]
pub struct SchedulerMetrics {
    attempts: Family<Labels, Counter>,
    attempt_duration: Family<Labels, Histogram>,
    algorithm_duration: Histogram,
    pod_duration: Family<Labels, Histogram>,
    attempts_per_pod: Histogram,
    preemption_attempts: Counter,
    preemption_victims: Histogram,
    active_pods: Gauge,
    backoff_pods: Gauge,
    unschedulable_pods: Gauge,
    gated_pods: Gauge,
    pending_pods: Family<[(&'static str, &'static str); 1], Gauge>,
}

fn attempt_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 15))
}

fn pod_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.01, 2.0, 20))
}

impl Default for SchedulerMetrics {
    fn default() -> Self {
        let pending_pods = Family::<_, Gauge>::default();
        let [active_pods, backoff_pods, unschedulable_pods, gated_pods] =
            ["active", "backoff", "unschedulable", "gated"].map(|queue| pending_pods.get_or_create(&[("queue", queue)]).clone());
        Self {
            attempts: Family::default(),
            attempt_duration: Family::new_with_constructor(attempt_histogram),
            algorithm_duration: attempt_histogram(),
            pod_duration: Family::new_with_constructor(pod_histogram),
            attempts_per_pod: Histogram::new(exponential_buckets(1.0, 2.0, 5)),
            preemption_attempts: Counter::default(),
            preemption_victims: Histogram::new(exponential_buckets(1.0, 2.0, 7)),
            active_pods,
            backoff_pods,
            unschedulable_pods,
            gated_pods,
            pending_pods,
        }
    }
}

impl SchedulerMetrics {
    pub fn register(&self, registry: &mut Registry) {
        registry.register("scheduler_schedule_attempts", "Attempts to schedule a pod, by result", self.attempts.clone());
        let help = "How long an attempt to schedule a pod takes, including the binding";
        registry.register("scheduler_scheduling_attempt_duration_seconds", help, self.attempt_duration.clone());
        let help = "How long it takes to choose a node";
        registry.register("scheduler_scheduling_algorithm_duration_seconds", help, self.algorithm_duration.clone());
        let help = "The time from the first attempt to schedule a pod until it is bound";
        registry.register("scheduler_pod_scheduling_sli_duration_seconds", help, self.pod_duration.clone());
        let help = "How many attempts it took to schedule a pod";
        registry.register("scheduler_pod_scheduling_attempts", help, self.attempts_per_pod.clone());
        registry.register("scheduler_preemption_attempts", "Searches for pods to preempt", self.preemption_attempts.clone());
        registry.register(
            "scheduler_preemption_victims",
            "How many pods a preemption has chosen",
            self.preemption_victims.clone(),
        );
        registry.register("scheduler_pending_pods", "Pods that wait for a node, by queue", self.pending_pods.clone());
    }

    /// `now` is on the same clock as the times in `attempts`.
    pub(crate) fn observe_attempt(&self, profile: &str, result: AttemptResult, attempts: Attempts, now: Duration) {
        let labels = vec![("profile", profile.to_owned()), ("result", result.label().to_owned())];
        self.attempts.get_or_create(&labels).inc();
        self.attempt_duration.get_or_create(&labels).observe(now.saturating_sub(attempts.last_started).as_secs_f64());
        if matches!(result, AttemptResult::Scheduled) {
            self.observe_scheduled_pod(attempts, now);
        }
    }

    fn observe_scheduled_pod(&self, attempts: Attempts, now: Duration) {
        let count =
            if attempts.count < MAX_LABELLED_ATTEMPTS { attempts.count.to_string() } else { format!("{MAX_LABELLED_ATTEMPTS}+") };
        let duration = now.saturating_sub(attempts.first_started);
        self.pod_duration.get_or_create(&vec![("attempts", count)]).observe(duration.as_secs_f64());
        self.attempts_per_pod.observe(attempts.count.into());
    }

    pub(crate) fn observe_algorithm(&self, duration: Duration, preemption_attempts: u64) {
        self.algorithm_duration.observe(duration.as_secs_f64());
        self.preemption_attempts.inc_by(preemption_attempts);
    }

    pub(crate) fn observe_victims(&self, victims: usize) {
        self.preemption_victims.observe(u32::try_from(victims).unwrap_or(u32::MAX).into());
    }

    pub(crate) fn set_pending_pods(&self, pending: PendingPods) {
        self.active_pods.set(pending.active);
        self.backoff_pods.set(pending.backoff);
        self.unschedulable_pods.set(pending.unschedulable);
        self.gated_pods.set(pending.gated);
    }
}
