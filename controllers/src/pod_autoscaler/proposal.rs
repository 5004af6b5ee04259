//! The number of replicas at which one metric would meet its target.

use std::{ops::RangeInclusive, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::api::autoscaling::v2::{HPAScalingRules, HorizontalPodAutoscalerSpec, MetricValueStatus};
use trireme_placement::pod_summary::PodSummary;

use super::{
    error::MetricError,
    metric::{Measured, Metric, TargetValue, millis},
    pod_usage::{PodGroup, PodUsage},
};
use crate::common::{
    pod_status::{is_ready, phase},
    zones::lost::is_lost,
};

const DEFAULT_TOLERANCE_MILLIS: i64 = 100;

/// The object that is scaled.
pub struct Workload {
    /// `spec.replicas`.
    pub replicas: i32,
    /// `status.replicas`.
    pub existing: i32,
    pub pods: Vec<Arc<PodSummary>>,
    /// The ratios of a metric to its target that change nothing.
    pub tolerated: RangeInclusive<f64>,
}

pub struct Proposal {
    pub replicas: i32,
    pub current: MetricValueStatus,
}

pub fn tolerated(spec: &HorizontalPodAutoscalerSpec) -> RangeInclusive<f64> {
    let (down, up) = spec.behavior.as_ref().map(|both| (both.scale_down.as_ref(), both.scale_up.as_ref())).unwrap_or_default();
    1.0 - tolerance(down)..=1.0 + tolerance(up)
}

fn tolerance(rules: Option<&HPAScalingRules>) -> f64 {
    rules.and_then(|rules| millis(rules.tolerance.as_ref()?)).unwrap_or(DEFAULT_TOLERANCE_MILLIS) as f64 / 1000.0
}

/// Saturates, so that no value of a metric can overflow.
fn rounded_up(replicas: f64) -> i32 {
    (replicas.ceil() as i32).max(0)
}

impl Workload {
    pub fn propose(&self, metric: &Metric, measured: &Measured, now: Timestamp) -> Result<Proposal, MetricError> {
        let mut current = MetricValueStatus::default();
        let replicas = match (measured, metric.target()) {
            (Measured::PerPod(samples), Some(target)) => {
                let usage = PodUsage::of(metric, self.some_pods()?, samples, now)?;
                if usage.measured.count == 0.0 {
                    return Err(MetricError::NoMeasuredPods);
                }
                if let TargetValue::Utilization(_) = target {
                    if usage.measured.requested == 0.0 {
                        return Err(MetricError::NothingRequested);
                    }
                    current.average_utilization = Some(level(target, usage.used, &[usage.measured]) as i32);
                }
                current.average_value = Some(metric.quantity(usage.used / usage.measured.count));
                self.for_usage(&usage, target)
            }
            (&Measured::Total(total), Some(TargetValue::Value(target))) => {
                current.value = Some(metric.quantity(total as f64));
                self.for_ratio(total as f64 / target as f64)?
            }
            (&Measured::Total(total), Some(TargetValue::AverageValue(target))) => {
                current.average_value = Some(metric.quantity((total as f64 / f64::from(self.existing.max(1))).ceil()));
                let needed = total as f64 / target as f64;
                if self.tolerated.contains(&(needed / f64::from(self.existing))) { self.existing } else { rounded_up(needed) }
            }
            _ => return Err(MetricError::NoTarget),
        };
        Ok(Proposal { replicas, current })
    }

    fn some_pods(&self) -> Result<&[Arc<PodSummary>], MetricError> {
        if self.pods.is_empty() { Err(MetricError::NoPods) } else { Ok(&self.pods) }
    }

    fn for_ratio(&self, ratio: f64) -> Result<i32, MetricError> {
        if self.replicas == 0 {
            return Ok(rounded_up(ratio));
        }
        if self.tolerated.contains(&ratio) {
            return Ok(self.replicas);
        }
        let ready = self.some_pods()?.iter().filter(|pod| phase(pod) == "Running" && is_ready(pod) && !is_lost(pod)).count();
        // At least one, unlike in Kubernetes. Otherwise a workload would go back to zero while its first pod starts.
        Ok(rounded_up(ratio * ready.max(1) as f64))
    }

    /// Pods without a trusted metric count against the change: as idle when scaling up, and as busy when scaling down.
    fn for_usage(&self, usage: &PodUsage, target: TargetValue) -> i32 {
        let PodUsage { measured, used, starting, without_metric } = *usage;
        let (wanted, used_if_busy) = match target {
            TargetValue::Utilization(percent) => (percent as f64, without_metric.requested * percent.max(100) as f64 / 100.0),
            TargetValue::AverageValue(amount) | TargetValue::Value(amount) => {
                (amount as f64, without_metric.count * amount as f64)
            }
        };
        let measured_level = level(target, used, &[measured]);
        let is_up = measured_level > wanted;
        let (used, groups) = if is_up {
            (used, vec![measured, without_metric, starting])
        } else {
            (used + used_if_busy, vec![measured, without_metric])
        };
        let level = level(target, used, &groups);
        let count = groups.iter().map(|group| group.count).sum::<f64>();
        if self.tolerated.contains(&(level / wanted)) || is_up != (level > wanted) {
            return self.replicas;
        }
        match rounded_up(level * count / wanted) {
            needed if count == measured.count => needed,
            needed if is_up => needed.max(self.replicas),
            needed => needed.min(self.replicas),
        }
    }
}

/// The usage of some pods, in the unit of the target.
fn level(target: TargetValue, used: f64, groups: &[PodGroup]) -> f64 {
    match target {
        TargetValue::Utilization(_) => (used * 100.0 / groups.iter().map(|group| group.requested).sum::<f64>()).trunc(),
        TargetValue::AverageValue(_) | TargetValue::Value(_) => {
            (used / groups.iter().map(|group| group.count).sum::<f64>()).trunc()
        }
    }
}
