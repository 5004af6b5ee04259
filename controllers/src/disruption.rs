//! The condition that tells why a controller deletes a pod.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

/// A patch for the pod's status.
pub fn disruption(reason: &str, message: &str, now: Timestamp) -> Value {
    json!({ "conditions": [
        { "type": "DisruptionTarget", "status": "True", "reason": reason, "message": message, "lastTransitionTime": Time(now) },
    ] })
}
