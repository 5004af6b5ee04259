//! The condition that tells why a controller deletes a pod.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{
    Api, Client,
    api::{DeleteParams, Preconditions},
};
use serde_json::{Value, json};
use trireme_controlloop::{
    ControllerError, ObjectKey,
    error::{Doing, is_conflict, is_not_found},
};
use trireme_placement::pod_summary::PodSummary;

/// A patch for the pod's status.
pub fn disruption(reason: &str, message: &str, now: Timestamp) -> Value {
    json!({ "conditions": [disruption_target(reason, message, now)] })
}

pub fn disruption_target(reason: &str, message: &str, now: Timestamp) -> Value {
    json!({ "type": "DisruptionTarget", "status": "True", "reason": reason, "message": message, "lastTransitionTime": Time(now) })
}

/// The condition that removes a pod from Endpoints.
pub fn not_ready(now: Timestamp) -> Value {
    json!({ "type": "Ready", "status": "False", "lastTransitionTime": Time(now) })
}

/// Patches the pod's status, and deletes the pod with its own grace period. A pod that is gone already is no error.
pub async fn delete_disrupted(client: &Client, pod: &PodSummary, status: Value) -> Result<(), ControllerError> {
    let key = ObjectKey::of(pod);
    match pod.patch_status(client, status).await {
        Err(failure) if is_not_found(&failure) => return Ok(()),
        outcome => outcome.doing(|| format!("marking pod {key} as disrupted"))?,
    }
    let api: Api<PodSummary> = Api::namespaced(client.clone(), &key.namespace);
    let only_this_one = Preconditions { uid: pod.metadata.uid.clone(), resource_version: None };
    match api.delete(&key.name, &DeleteParams::default().preconditions(only_this_one)).await {
        Err(failure) if is_not_found(&failure) || is_conflict(&failure) => Ok(()),
        outcome => outcome.map(drop).doing(|| format!("deleting pod {key}")),
    }
}
