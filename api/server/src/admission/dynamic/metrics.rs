//! The metrics of webhooks and policies, under Kubernetes' names.

use std::time::Duration;

use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};

use super::{
    policy::{Binding, Policy},
    request::Operation,
    webhook::{Phase, Webhook},
};
use crate::metric_labels::Labels;

const BUCKETS_SECONDS: [f64; 8] = [0.005, 0.025, 0.1, 0.5, 1.0, 2.5, 10.0, 25.0];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CallResult {
    Allowed,
    Refused(u16),
    Failed,
}

pub struct DynamicMetrics {
    durations: Family<Labels<4>, Histogram, fn() -> Histogram>,
    requests: Family<Labels<5>, Counter>,
    /// Gauges, because the name of a counter would get `_total`.
    rejections: Family<Labels<5>, Gauge>,
    failed_open: Family<Labels<2>, Gauge>,
    violations: Family<Labels<4>, Counter>,
}

impl DynamicMetrics {
    pub fn new(registry: &mut Registry) -> Self {
        let metrics = Self {
            durations: Family::new_with_constructor(|| Histogram::new(BUCKETS_SECONDS)),
            requests: Family::default(),
            rejections: Family::default(),
            failed_open: Family::default(),
            violations: Family::default(),
        };
        let help = "Checks of policies that failed, by the action that followed";
        registry.register("apiserver_validating_admission_policy_check", help, metrics.violations.clone());
        let registry = registry.sub_registry_with_prefix("apiserver_admission_webhook");
        registry.register("admission_duration_seconds", "Duration of webhook calls", metrics.durations.clone());
        registry.register("request", "Webhook calls by result", metrics.requests.clone());
        registry.register(
            "rejection_count",
            "Requests rejected by a webhook or because a webhook call failed",
            metrics.rejections.clone(),
        );
        registry.register("fail_open_count", "Failed calls that were ignored", metrics.failed_open.clone());
        metrics
    }

    pub(super) fn observe_call(&self, webhook: &Webhook, operation: Operation, result: CallResult, took: Duration) {
        let (code, error_type) = match result {
            CallResult::Allowed => (200, ""),
            CallResult::Refused(code) => (code.min(600), "no_error"),
            CallResult::Failed => (503, "calling_webhook_error"),
        };
        let has_failed_open = result == CallResult::Failed && webhook.ignores_failures;
        let is_rejected = result != CallResult::Allowed && !has_failed_open;
        let name = || ("name", webhook.name.clone());
        let phase = || ("type", if webhook.phase == Phase::Mutating { "admit" } else { "validating" }.to_owned());
        let operation = || ("operation", operation.name().to_owned());
        let rejected = || ("rejected", is_rejected.to_string());
        self.durations.get_or_create(&[name(), operation(), rejected(), phase()]).observe(took.as_secs_f64());
        self.requests.get_or_create(&[("code", code.to_string()), name(), operation(), rejected(), phase()]).inc();
        if is_rejected {
            let labels =
                [("error_type", error_type.to_owned()), name(), operation(), ("rejection_code", code.to_string()), phase()];
            self.rejections.get_or_create(&labels).inc();
        }
        if has_failed_open {
            self.failed_open.get_or_create(&[name(), phase()]).inc();
        }
    }

    pub(super) fn count_violation(&self, policy: &Policy, binding: &Binding, action: &str, is_error: bool) {
        let labels = [
            ("enforcement_action", action.to_lowercase()),
            ("error_type", if is_error { "invalid_error" } else { "no_error" }.to_owned()),
            ("policy", policy.name.clone()),
            ("policy_binding", binding.name.clone()),
        ];
        self.violations.get_or_create(&labels).inc();
    }
}
