//! The pod as the API and the node want it. The watch on pods and the ledger write it, and the pod's worker follows it.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Pod;

use crate::pod::deadline;

/// The reason in the status of a pod that its node has stopped because it was cut off.
pub const SELF_FENCED: &str = "SelfFenced";

#[derive(Clone, Debug)]
pub struct DesiredPod {
    pub pod: Arc<Pod>,
    pub presence: Presence,
    /// Set if the node has decided to kill the pod.
    pub kill_request: Option<Box<KillRequest>>,
}

impl DesiredPod {
    /// A pod that is new to this agent. If an earlier agent has begun to kill it, that continues.
    pub fn new(pod: Arc<Pod>) -> Self {
        Self { kill_request: KillRequest::in_status(&pod).map(Box::new), pod, presence: Presence::Present }
    }

    pub fn must_stop(&self) -> bool {
        self.presence == Presence::Gone || self.kill_request.is_some() || self.pod.metadata.deletion_timestamp.is_some()
    }

    pub fn grace_period(&self) -> Duration {
        let limit = self.kill_request.as_ref().map_or(Duration::MAX, |kill_request| kill_request.max_grace);
        deadline::grace_period(&self.pod).min(limit).max(Duration::from_secs(1))
    }
}

/// The node's own decision to kill a pod that the API still wants: an eviction, a preemption, a shutdown or self-fencing.
#[derive(Clone, Debug)]
pub struct KillRequest {
    pub reason: &'static str,
    pub message: String,
    /// Limits the pod's own grace period.
    pub max_grace: Duration,
    /// The message of the condition `DisruptionTarget`. `None` if the pod itself is to blame.
    pub disruption: Option<String>,
}

impl KillRequest {
    fn in_status(pod: &Pod) -> Option<Self> {
        let status = pod.status.as_ref()?;
        let reason = ["Evicted", "Preempting", "Terminated", SELF_FENCED]
            .into_iter()
            .find(|reason| status.reason.as_deref() == Some(reason))?;
        // The status keeps the condition that it has.
        Some(Self { reason, message: status.message.clone().unwrap_or_default(), max_grace: Duration::MAX, disruption: None })
    }
}

/// Whether the pod is still in the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Present,
    Gone,
}
