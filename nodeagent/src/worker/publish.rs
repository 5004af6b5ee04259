//! Writes a pod's status to the API, and deletes the pod from the API when nothing of it is left on the node.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::{Pod, PodStatus};
use kube::{
    Api,
    api::{DeleteParams, Patch, PatchParams, Preconditions},
};
use serde_json::{Map, Value, json};
use tokio::{sync::watch, time::Instant};
use trireme_controlloop::{Lean, error::is_conflict, meta::revision};

use crate::{
    context::AgentContext,
    pod::{
        conditions::{RESIZE_IN_PROGRESS, RESIZE_PENDING},
        desired::{DesiredPod, Presence},
        model,
    },
};

/// What the publisher must write.
#[derive(Clone, Debug, Default)]
pub struct StatusUpdate {
    pub status: Option<Arc<PodStatus>>,
    pub deletion: Deletion,
    /// Nothing is written before this time.
    pub not_before: Option<Instant>,
}

impl StatusUpdate {
    /// Whether it says no more than that the containers have yet to start.
    fn is_preliminary(&self) -> bool {
        self.deletion == Deletion::NotYet && self.status.as_deref().is_none_or(are_all_containers_waiting)
    }
}

fn are_all_containers_waiting(status: &PodStatus) -> bool {
    let mut containers = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    status.phase.as_deref() == Some("Pending")
        && containers.all(|container| container.state.as_ref().is_some_and(|state| state.waiting.is_some()))
}

/// Whether a deleted pod can be removed from the API: nothing of it may be left on the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deletion {
    #[default]
    NotYet,
    Due,
}

/// For requests to the API server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How many pods of a node are written at a time. When a zone returns, all its pods need a new status. They wait here, where no
/// request times out, and not in the masters.
pub const CONCURRENT_WRITES: usize = 4;
/// How long a worker's first status may wait for a container to start. A pod that starts in this time needs one write less.
const FIRST_STATUS_DELAY: Duration = Duration::from_millis(250);

/// Writes the newest update until the pod is gone or the worker has ended. Retries failures with back-off.
pub async fn run(agent: Arc<AgentContext>, mut desired: watch::Receiver<DesiredPod>, mut wanted: watch::Receiver<StatusUpdate>) {
    let _ = tokio::time::timeout(FIRST_STATUS_DELAY, wanted.wait_for(|first| !first.is_preliminary())).await;
    let mut known: Arc<Pod> = Arc::clone(&desired.borrow_and_update().pod);
    let mut failures: u32 = 0;
    while desired.borrow().presence == Presence::Present {
        let not_before = wanted.borrow().not_before;
        if let Some(time) = not_before.filter(|time| *time > Instant::now()) {
            tokio::time::sleep_until(time).await;
        }
        let permit = agent.status_writes.acquire().await;
        let update = wanted.borrow_and_update().clone();
        let response = tokio::time::timeout(REQUEST_TIMEOUT, Box::pin(write_status(&agent, &mut known, &update))).await;
        drop(permit);
        match response.unwrap_or_else(|_| Err(kube::Error::Service("the request timed out".into()))) {
            Ok(PublishResult::Written) => failures = 0,
            Ok(PublishResult::PodIsGone) => {
                failures = 0;
                known = Arc::new(Pod { status: update.status.as_deref().cloned(), ..(*known).clone() });
            }
            Err(error) => {
                failures += 1;
                tracing::debug!(pod = known.metadata.name, %error, "failed to write the pod's status; retrying");
                let wait = Duration::from_millis(100 << failures.min(6));
                tokio::time::sleep(wait).await;
                continue;
            }
        }
        drop(update);
        tokio::select! {
            changed = wanted.changed() => if changed.is_err() { return },
            changed = desired.changed() => {
                if changed.is_err() { return }
                let newest = Arc::clone(&desired.borrow_and_update().pod);
                if revision(&newest.metadata) >= revision(&known.metadata) {
                    known = newest;
                }
            }
        }
    }
}

enum PublishResult {
    Written,
    PodIsGone,
}

async fn write_status(agent: &AgentContext, known: &mut Arc<Pod>, update: &StatusUpdate) -> Result<PublishResult, kube::Error> {
    let namespace = known.metadata.namespace.as_deref().unwrap_or_default();
    let name = known.metadata.name.as_deref().unwrap_or_default();
    let uid = known.metadata.uid.clone().unwrap_or_default();
    let pods: Api<Lean<Pod>> = Api::namespaced(agent.client.clone(), namespace);
    // A final phase stays, even if somebody else has set it while the containers run.
    let final_phase = match &known.status {
        Some(status) if model::has_ended(known) => status.phase.clone(),
        _ => None,
    };
    let status = update.status.as_deref().cloned().map(|status| PodStatus { phase: final_phase.or(status.phase), ..status });
    if let Some(status) = &status
        && let Some(mut patch) = status_patch(known.status.as_ref().unwrap_or(&PodStatus::default()), status)
    {
        patch["metadata"] = json!({ "uid": uid });
        match send_status(&pods, name, patch).await {
            Ok(Lean(pod)) => {
                // The sent status counts as written even if the API returned another one. Otherwise it would be sent again and
                // again.
                let pod = Pod { status: Some(with_foreign_conditions(pod.status, status)), ..pod };
                *known = Arc::new(pod);
            }
            Err(kube::Error::Api(refusal)) if refusal.code == 404 => return Ok(PublishResult::PodIsGone),
            Err(error) if is_conflict(&error) => return Err(error),
            Err(kube::Error::Api(refusal)) if matches!(refusal.code, 400 | 422) => {
                // Do not send this status again, as the API would refuse it again. The next change is sent.
                tracing::warn!(pod = name, %refusal, "the API refused the pod's status");
                *known = Arc::new(Pod { status: Some(status.clone()), ..(**known).clone() });
            }
            Err(error) => return Err(error),
        }
    }
    if update.deletion == Deletion::Due {
        let name = known.metadata.name.clone().unwrap_or_default();
        let same_uid = Preconditions { uid: Some(uid), resource_version: None };
        match pods.delete(&name, &DeleteParams::default().grace_period(0).preconditions(same_uid)).await {
            Ok(_) => {}
            Err(kube::Error::Api(refusal)) if matches!(refusal.code, 404 | 409) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(PublishResult::Written)
}

/// If the API refuses the statuses of the containers, the rest is sent without them. Controllers wait for the phase.
async fn send_status(pods: &Api<Lean<Pod>>, name: &str, mut patch: Value) -> Result<Lean<Pod>, kube::Error> {
    let options = PatchParams::default();
    match pods.patch_status(name, &options, &Patch::Strategic(&patch)).await {
        Err(kube::Error::Api(refusal)) if refusal.code == 422 && patch["status"]["phase"].is_string() => {
            tracing::warn!(pod = name, %refusal, "the API refused the pod's status; retrying without its containers");
            if let Some(status) = patch["status"].as_object_mut() {
                status.retain(|field, _| !field.ends_with("Statuses"));
            }
            pods.patch_status(name, &options, &Patch::Strategic(&patch)).await
        }
        response => response,
    }
}

fn with_foreign_conditions(returned: Option<PodStatus>, sent: &PodStatus) -> PodStatus {
    let mut status = sent.clone();
    let others = returned.and_then(|returned| returned.conditions).unwrap_or_default();
    let conditions = status.conditions.get_or_insert_default();
    for condition in others {
        if !conditions.iter().any(|own| own.type_ == condition.type_) {
            conditions.push(condition);
        }
    }
    status
}

/// The fields of the status that the node agent owns.
const OWNED: [&str; 15] = [
    "allocatedResources",
    "resources",
    "containerStatuses",
    "ephemeralContainerStatuses",
    "initContainerStatuses",
    "hostIP",
    "hostIPs",
    "podIP",
    "podIPs",
    "message",
    "reason",
    "observedGeneration",
    "phase",
    "qosClass",
    "startTime",
];

/// The strategic merge patch that changes the API's status to ours, or `None` if they are equal. Conditions of other owners stay,
/// as conditions merge by `type`.
fn status_patch(api: &PodStatus, ours: &PodStatus) -> Option<Value> {
    let (Ok(Value::Object(api)), Ok(Value::Object(ours))) = (serde_json::to_value(api), serde_json::to_value(ours)) else {
        return None;
    };
    let mut patch = Map::new();
    for field in OWNED {
        match (api.get(field), ours.get(field)) {
            (before, Some(after)) if !is_same(before.unwrap_or_default(), after) => {
                let value = match field {
                    "podIPs" | "hostIPs" => replace_addresses(before, after),
                    _ => after.clone(),
                };
                patch.insert(field.to_owned(), value);
            }
            (Some(before), None) if !is_same(before, &Value::Null) => {
                patch.insert(field.to_owned(), Value::Null);
            }
            _ => {}
        }
    }
    let known = conditions_of(&api);
    let current = conditions_of(&ours);
    let over = [RESIZE_PENDING, RESIZE_IN_PROGRESS]
        .into_iter()
        .filter(|kind| has_condition(&known, kind) && !has_condition(&current, kind));
    let changed: Vec<Value> = current
        .iter()
        .filter(|condition| !known.contains(condition))
        .map(|condition| with_cleared(condition.clone(), &known))
        .chain(over.map(|kind| json!({ "$patch": "delete", "type": kind })))
        .collect();
    if !changed.is_empty() {
        patch.insert("conditions".to_owned(), Value::Array(changed));
    }
    (!patch.is_empty()).then(|| json!({ "status": patch }))
}

fn has_condition(conditions: &[Value], kind: &str) -> bool {
    conditions.iter().any(|condition| condition["type"] == kind)
}

fn conditions_of(status: &Map<String, Value>) -> Vec<Value> {
    status.get("conditions").and_then(Value::as_array).cloned().unwrap_or_default()
}

/// Whether the API would store both values alike. It adds some empty objects, such as `lastState`, and drops empty lists.
fn is_same(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Object(own), Value::Object(other)) => {
            let only_other = other.keys().filter(|key| !own.contains_key(*key));
            own.keys().chain(only_other).all(|key| is_same(&left[key], &right[key]))
        }
        (Value::Array(left), Value::Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(left, right)| is_same(left, right))
        }
        (Value::Object(fields), Value::Null) | (Value::Null, Value::Object(fields)) => fields.is_empty(),
        (Value::Array(items), Value::Null) | (Value::Null, Value::Array(items)) => items.is_empty(),
        _ => left == right,
    }
}

/// Adds null for a reason or message that the condition no longer has, so that the patch removes it.
fn with_cleared(mut condition: Value, known: &[Value]) -> Value {
    let before = known.iter().find(|known| known["type"] == condition["type"]);
    for field in ["reason", "message"] {
        if before.is_some_and(|before| before.get(field).is_some()) && condition.get(field).is_none() {
            condition[field] = Value::Null;
        }
    }
    condition
}

/// Addresses merge by `ip`, so the patch must delete the old ones explicitly.
fn replace_addresses(before: Option<&Value>, after: &Value) -> Value {
    let after = array_items(after);
    let gone = before.map(array_items).unwrap_or_default().into_iter().filter(|old| !after.contains(old));
    let deletions: Vec<Value> = gone.map(|old| json!({ "$patch": "delete", "ip": old["ip"] })).collect();
    Value::Array(after.iter().cloned().chain(deletions).collect())
}

fn array_items(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(value: Value) -> PodStatus {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn an_unchanged_status_needs_no_patch() {
        let ours = status(json!({ "phase": "Running", "podIP": "10.0.0.1" }));
        let api = status(json!({ "phase": "Running", "podIP": "10.0.0.1", "nominatedNodeName": "n",
            "conditions": [{ "type": "example.com/gate", "status": "True" }] }));
        assert_eq!(status_patch(&api, &ours), None);
    }

    #[test]
    fn what_the_api_adds_to_a_status_needs_no_patch() {
        let with = |mut container: Value| {
            container["name"] = "c".into();
            status(json!({ "containerStatuses": [container] }))
        };
        let ours = with(json!({ "ready": true, "volumeMounts": [] }));
        assert_eq!(status_patch(&with(json!({ "ready": true, "lastState": {} })), &ours), None);
        assert_ne!(status_patch(&with(json!({ "ready": false, "lastState": {} })), &ours), None);
        assert_ne!(status_patch(&with(json!({ "ready": true, "lastState": { "running": {} } })), &ours), None);
    }

    #[test]
    fn the_patch_has_only_changed_fields() {
        let api = status(json!({ "phase": "Pending", "reason": "Old", "conditions": [
            { "type": "Ready", "status": "False", "reason": "ContainersNotReady" },
            { "type": "PodScheduled", "status": "True" }] }));
        let ours = status(json!({ "phase": "Running", "conditions": [
            { "type": "Ready", "status": "True" }, { "type": "PodScheduled", "status": "True" }] }));
        assert_eq!(
            status_patch(&api, &ours),
            Some(json!({ "status": {
                "phase": "Running", "reason": null,
                "conditions": [{ "type": "Ready", "status": "True", "reason": null }] } }))
        );
    }

    #[test]
    fn the_states_of_all_kinds_of_containers_are_written() {
        let container = |name: &str| json!([{ "name": name, "image": "i", "imageID": "", "ready": true, "restartCount": 0 }]);
        let ours = json!({
            "initContainerStatuses": container("a"), "containerStatuses": container("b"), "ephemeralContainerStatuses": container("c"),
        });
        assert_eq!(status_patch(&PodStatus::default(), &status(ours.clone())), Some(json!({ "status": ours })));
    }

    #[test]
    fn a_changed_address_replaces_the_old_one() {
        let api = status(json!({ "podIPs": [{ "ip": "10.0.0.1" }] }));
        let ours = status(json!({ "podIPs": [{ "ip": "10.0.0.2" }] }));
        let patch = status_patch(&api, &ours).unwrap();
        assert_eq!(patch["status"]["podIPs"], json!([{ "ip": "10.0.0.2" }, { "$patch": "delete", "ip": "10.0.0.1" }]));
    }
}
