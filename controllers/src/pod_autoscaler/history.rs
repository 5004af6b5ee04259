//! The recent recommendations and changes of one autoscaler, and the limits that `spec.behavior` makes of them.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::autoscaling::v2::{HPAScalingRules, HorizontalPodAutoscalerBehavior as Behavior};

/// Kubernetes' `--horizontal-pod-autoscaler-downscale-stabilization`.
const DEFAULT_DOWN_WINDOW_SECONDS: i32 = 300;
/// The API server refuses longer periods.
const PERIOD_LIMIT_SECONDS: i32 = 1800;

#[derive(Default)]
pub struct History {
    recommendations: Timeline,
    /// The added replicas. Negative for removed ones.
    changes: Timeline,
}

#[derive(Default)]
struct Timeline(Vec<(Timestamp, i32)>);

impl Timeline {
    fn within(&self, seconds: i32, now: Timestamp) -> impl Iterator<Item = i32> {
        let window = SignedDuration::from_secs(seconds.into());
        self.0.iter().rev().take_while(move |(time, _)| now.duration_since(*time) < window).map(|(_, replicas)| *replicas)
    }

    fn add(&mut self, replicas: i32, kept_seconds: i32, now: Timestamp) {
        // After the clock was set back, entries from the future would block all scaling.
        for (time, _) in &mut self.0 {
            *time = now.min(*time);
        }
        self.0.drain(..self.0.len() - self.within(kept_seconds, now).count());
        self.0.push((now, replicas));
    }
}

impl History {
    /// Records a recommendation. Returns the part of it on which all recommendations in the stabilization window agree.
    pub fn stabilize(&mut self, behavior: Option<&Behavior>, current: i32, recommended: i32, now: Timestamp) -> i32 {
        let up = behavior.and_then(|behavior| behavior.scale_up.as_ref()?.stabilization_window_seconds).unwrap_or(0);
        let down = behavior.and_then(|behavior| behavior.scale_down.as_ref()?.stabilization_window_seconds);
        let down = down.unwrap_or(DEFAULT_DOWN_WINDOW_SECONDS);
        if self.recommendations.0.is_empty() {
            self.recommendations.add(current, 0, now);
        }
        self.recommendations.add(recommended, up.max(down), now);
        let lowest = self.recommendations.within(up, now).fold(recommended, i32::min);
        let highest = self.recommendations.within(down, now).fold(recommended, i32::max);
        if behavior.is_some() { current.clamp(lowest, highest) } else { highest }
    }

    pub fn record_change(&mut self, added: i32, now: Timestamp) {
        self.changes.add(added, PERIOD_LIMIT_SECONDS, now);
    }

    /// The fewest and the most replicas that the policies allow now.
    pub fn reachable(&self, behavior: Option<&Behavior>, current: i32, now: Timestamp) -> (i32, i32) {
        let Some(Behavior { scale_down: Some(down), scale_up: Some(up) }) = behavior else {
            return (0, current.saturating_mul(2).max(4));
        };
        (
            current.saturating_sub(self.allowance(down, -1, current, now)),
            current.saturating_add(self.allowance(up, 1, current, now)),
        )
    }

    /// By how many replicas the workload may still change in the direction of `sign`.
    fn allowance(&self, rules: &HPAScalingRules, sign: i64, current: i32, now: Timestamp) -> i32 {
        let allowances = rules.policies.iter().flatten().map(|policy| {
            let added: i64 = self.changes.within(policy.period_seconds, now).map(i64::from).sum();
            // At least one, unlike in Kubernetes. Otherwise a policy in percent would keep a workload at zero.
            let at_start = (i64::from(current) - added).clamp(1, i32::MAX.into());
            let value = i64::from(policy.value);
            let step = if policy.type_ == "Pods" { value } else { (at_start * value + 99) / 100 };
            step - sign * added
        });
        let selected = match rules.select_policy.as_deref() {
            Some("Disabled") => None,
            Some("Min") => allowances.min(),
            _ => allowances.max(),
        };
        i32::try_from(selected.unwrap_or(0).max(0)).unwrap_or(i32::MAX)
    }
}
