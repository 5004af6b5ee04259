//! The settings that all profiles share.

use std::{sync::Arc, time::Duration};

use crate::profile::Profile;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchedulerConfig {
    /// Only pods whose `schedulerName` names a profile are scheduled.
    pub profiles: Vec<Arc<Profile>>,
    pub backoff: Backoff,
    /// Whether the API has PodGroups.
    pub has_pod_groups: bool,
    /// Whether the API has DeviceTaintRules.
    pub has_device_taint_rules: bool,
    /// The seed for tie-breaking and jitter. The same seed and the same updates lead to the same decisions.
    pub seed: u64,
    /// How many bindings and status updates may be in flight at once.
    pub max_in_flight: usize,
}

impl Default for SchedulerConfig {
    fn default() -> Self {
        Self {
            profiles: vec![Arc::default()],
            backoff: Backoff::default(),
            has_pod_groups: false,
            has_device_taint_rules: false,
            seed: 0,
            max_in_flight: 256,
        }
    }
}

/// The pause between two attempts to schedule a pod. It doubles with each attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    pub initial: Duration,
    pub max: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { initial: Duration::from_secs(1), max: Duration::from_secs(10) }
    }
}

impl Backoff {
    pub fn after(self, attempts: u32) -> Duration {
        self.initial.saturating_mul(2_u32.saturating_pow(attempts.saturating_sub(1))).min(self.max)
    }
}
