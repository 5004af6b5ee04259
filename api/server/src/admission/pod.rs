//! Admission of pods: priority and default tolerations.

use async_trait::async_trait;
use serde_json::{Map, Value, json};
use trireme_kinds::{
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::{Objects, target::WriteTarget};

/// How long a pod stays on a node that is not ready or not reachable, unless it has its own toleration.
const TOLERATION_SECONDS: i64 = 300;
const NOT_READY_TAINTS: &[&str] = &["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];

pub struct PodPriority;

#[async_trait]
impl Plugin for PodPriority {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        // Validation refuses a pod without a spec.
        let Some(spec) = draft.object.get_mut("spec").and_then(Value::as_object_mut) else { return Ok(()) };
        match (draft.old, draft.part) {
            (None, _) => add_priority(write.objects, write.target, spec)?,
            (Some(old), Part::Main) => keep_priority(spec, old),
            _ => {}
        }
        Ok(())
    }
}

pub struct DefaultTolerations;

#[async_trait]
impl Plugin for DefaultTolerations {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn mutate(&self, _write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        if let (Part::Main, Some(Value::Object(spec))) = (draft.part, draft.object.get_mut("spec")) {
            add_default_tolerations(spec);
        }
        Ok(())
    }
}

/// Keeps the priority of a pod when an update leaves it out.
fn keep_priority(spec: &mut Map<String, Value>, old: &Value) {
    for field in ["priority", "preemptionPolicy"] {
        let is_missing = spec.get(field).is_none_or(Value::is_null);
        if is_missing && let Some(value) = old["spec"].get(field) {
            spec.insert(field.to_owned(), value.clone());
        }
    }
}

fn text<'a>(spec: &'a Map<String, Value>, field: &str) -> &'a str {
    spec.get(field).and_then(Value::as_str).unwrap_or_default()
}

/// Adds tolerations for nodes that are not ready (Kubernetes' DefaultTolerationSeconds admission plugin).
fn add_default_tolerations(spec: &mut Map<String, Value>) {
    let present = match spec.get("tolerations") {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(present)) => present.clone(),
        // Decoding refuses this value.
        Some(_) => return,
    };
    let mut tolerations = present.clone();
    for taint in NOT_READY_TAINTS {
        if !present.iter().any(|toleration| tolerates_no_execute(toleration, taint)) {
            tolerations.push(json!({
                "key": taint, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": TOLERATION_SECONDS,
            }));
        }
    }
    spec.insert("tolerations".to_owned(), Value::Array(tolerations));
}

/// The values that a pod gets from its PriorityClass.
struct Priority {
    class: String,
    value: i64,
    preemption: String,
}

/// Sets the priority of the pod's PriorityClass, or of the default class.
fn add_priority(objects: &Objects, target: &WriteTarget, spec: &mut Map<String, Value>) -> Result<(), Status> {
    let Some(classes) = objects.resource(BuiltIn::PriorityClasses) else { return Ok(()) };
    let forbidden = |why: String| Status::forbidden(&target.resource, &target.name, &why);
    let class = text(spec, "priorityClassName").to_owned();
    let priority = if class.is_empty() {
        default_priority(objects, classes)
    } else {
        let found = objects.cached(BuiltIn::PriorityClasses, &class);
        let found = found.ok_or_else(|| forbidden(format!("no PriorityClass with name {class} was found")))?;
        priority_of(class, &found.value())
    };
    if let Some(given) = spec.get("priority").and_then(Value::as_i64)
        && given != priority.value
    {
        return Err(forbidden(format!(
            "the integer value of priority ({given}) must not be provided in pod spec; priority admission controller computed \
             {} from the given PriorityClass name",
            priority.value
        )));
    }
    if let Some(given) = spec.get("preemptionPolicy").and_then(Value::as_str)
        && given != priority.preemption
    {
        return Err(forbidden(format!(
            "the string value of PreemptionPolicy ({given}) must not be provided in pod spec; priority admission controller \
             computed {} from the given PriorityClass name",
            priority.preemption
        )));
    }
    if !priority.class.is_empty() {
        spec.insert("priorityClassName".to_owned(), json!(priority.class));
    }
    spec.insert("priority".to_owned(), json!(priority.value));
    spec.insert("preemptionPolicy".to_owned(), json!(priority.preemption));
    Ok(())
}

fn priority_of(class: String, object: &Value) -> Priority {
    let preemption = object.get("preemptionPolicy").and_then(Value::as_str).unwrap_or("PreemptLowerPriority").to_owned();
    Priority { class, value: object.get("value").and_then(Value::as_i64).unwrap_or(0), preemption }
}

/// The priority of the global default class. If there are several, the lowest one counts.
fn default_priority(objects: &Objects, classes: &Resource) -> Priority {
    let snapshot = objects.caches().get(classes).map(|cache| cache.snapshot(objects.caches().applied()));
    let defaults = snapshot.iter().flat_map(|snapshot| snapshot.iter(None, None)).filter_map(|object| {
        let value = object.value();
        (value.get("globalDefault") == Some(&Value::Bool(true))).then(|| priority_of(object.name().to_owned(), &value))
    });
    defaults.min_by_key(|priority| priority.value).unwrap_or(Priority {
        class: String::new(),
        value: 0,
        preemption: "PreemptLowerPriority".to_owned(),
    })
}

/// Whether a toleration covers the taint with this key and the effect `NoExecute`.
fn tolerates_no_execute(toleration: &Value, taint: &str) -> bool {
    let [key, operator, effect] = ["key", "operator", "effect"].map(|field| toleration[field].as_str().unwrap_or_default());
    let matches_key = key == taint || key.is_empty() && operator == "Exists";
    matches_key && matches!(effect, "" | "NoExecute")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tolerated(tolerations: Value) -> Vec<Value> {
        let mut spec = Map::new();
        spec.insert("tolerations".to_owned(), tolerations);
        add_default_tolerations(&mut spec);
        spec["tolerations"].as_array().cloned().expect("a list")
    }

    #[test]
    fn default_tolerations_are_added_once() {
        assert_eq!(tolerated(Value::Null).len(), 2);
        assert_eq!(tolerated(json!([{ "operator": "Exists" }])).len(), 1);
        let own = json!([{ "key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5 }]);
        let both = tolerated(own);
        assert_eq!(both.len(), 2);
        assert_eq!(both[0]["tolerationSeconds"], 5);
        assert_eq!(both[1]["key"], "node.kubernetes.io/unreachable");
        let again = tolerated(Value::Array(both.clone()));
        assert_eq!(again, both);
    }
}
