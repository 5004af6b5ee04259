//! The `binding` subresource: binds a pod to a node.

use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_primitives::field::FieldError;
use trireme_schema::json::{Json, time_text};

use crate::validation::Findings;

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum BindError {
    /// The Binding is invalid (422).
    #[error("the binding is invalid")]
    Invalid(Vec<FieldError>),
    /// The pod cannot be bound in its current state (409, of `pods/binding`).
    #[error("{0}")]
    Conflict(String),
}

/// Binds `pod` to the node in a `v1.Binding`: sets `spec.nodeName` and the condition `PodScheduled`, and adds the labels and
/// annotations of the binding.
///
/// # Errors
/// [`BindError::Invalid`] for a binding without a node. [`BindError::Conflict`] for a pod that already has a node, is being
/// deleted, or has scheduling gates.
pub fn bind(pod: &mut Value, binding: &Value, now: Timestamp) -> Result<(), BindError> {
    let findings = Findings::default();
    let target = findings.root(binding).at("target");
    if !matches!(target["kind"].text(), "" | "Node") {
        target.at("kind").unsupported(&["Node", "<empty>"]);
    }
    target.at("name").require();
    findings.into_result().map_err(BindError::Invalid)?;
    if let Some(obstacle) = obstacle(pod) {
        return Err(BindError::Conflict(format!("pod {} {obstacle}", pod.at("metadata.name").text())));
    }
    pod.set("spec.nodeName", binding.at("target.name").clone());
    pod.remove_at("status.nominatedNodeName");
    for path in ["metadata.annotations", "metadata.labels"] {
        for (key, value) in binding.at(path).entries() {
            pod.set_entry(path, key, value.clone());
        }
    }
    let scheduled =
        json!({ "type": "PodScheduled", "status": "True", "lastProbeTime": null, "lastTransitionTime": time_text(now) });
    match pod.items_mut("status.conditions").iter_mut().find(|condition| condition["type"] == "PodScheduled") {
        Some(old) => *old = scheduled,
        None => pod.push("status.conditions", scheduled),
    }
    Ok(())
}

fn obstacle(pod: &Value) -> Option<String> {
    if pod.has("metadata.deletionTimestamp") {
        Some("is being deleted, cannot be assigned to a host".to_owned())
    } else if !pod.at("spec.nodeName").is_zero() {
        Some(format!("is already assigned to node {}", pod.at("spec.nodeName")))
    } else {
        (!pod.at("spec.schedulingGates").is_zero()).then(|| "has non-empty .spec.schedulingGates".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now() -> Timestamp {
        "2026-01-02T03:04:05Z".parse().unwrap()
    }

    #[test]
    fn a_pod_can_be_bound_only_once() {
        let mut pod = json!({ "metadata": { "name": "a" }, "spec": {}, "status": { "phase": "Pending" } });
        let binding =
            json!({ "metadata": { "name": "a", "annotations": { "k": "v" } }, "target": { "kind": "Node", "name": "n" } });
        bind(&mut pod, &binding, now()).unwrap();
        assert_eq!(pod["spec"]["nodeName"], "n");
        assert_eq!(pod["metadata"]["annotations"]["k"], "v");
        assert_eq!(pod["status"]["conditions"][0]["lastTransitionTime"], "2026-01-02T03:04:05Z");
        let again = bind(&mut pod, &binding, now()).unwrap_err();
        assert_eq!(again.to_string(), "pod a is already assigned to node \"n\"");
    }

    #[test]
    fn a_binding_needs_a_node() {
        let mut pod = json!({ "metadata": { "name": "a" } });
        let BindError::Invalid(errors) = bind(&mut pod, &json!({ "target": { "kind": "Pod" } }), now()).unwrap_err() else {
            panic!("a pod was bound to a pod");
        };
        let texts: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert_eq!(
            texts,
            ["target.kind: Unsupported value: \"Pod\": supported values: \"Node\", \"<empty>\"", "target.name: Required value"]
        );
    }
}
