//! What a node agent may write: its own Node, its own Lease, and the pods that are bound to its node (Kubernetes' NodeRestriction
//! admission plugin). Only the stored object tells the node of a pod, so most checks run when it has been read.

use std::collections::BTreeSet;

use serde_json::Value;
use trireme_api::node_labels;
use trireme_kinds::status::Status;

use crate::{
    context::RequestContext,
    write::{Change, Current, Plan, Target, WriteKind},
};

/// Whether a node agent may write or delete this object.
///
/// # Errors
/// 403 with Kubernetes' message.
pub fn check_object(context: &RequestContext, target: &Target, current: Option<&Current>, kind: WriteKind) -> Result<(), Status> {
    let Some(node) = context.node_name() else { return Ok(()) };
    let resource = &target.resource;
    let why = match (resource.group.as_ref(), resource.plural.as_ref()) {
        ("", "nodes") if target.name != node => {
            format!("node \"{node}\" is not allowed to modify node \"{}\"", target.name)
        }
        ("", "pods") if current.is_some_and(|pod| bound_to(&pod.value) != node) => match kind {
            WriteKind::Write | WriteKind::Apply => {
                format!("node \"{node}\" can only update pod status for pods with spec.nodeName set to itself")
            }
            WriteKind::Delete => format!("node \"{node}\" can only delete pods with spec.nodeName set to itself"),
        },
        ("coordination.k8s.io", "leases") if target.name != node => {
            "can only access node lease with the same name as the requesting node".to_owned()
        }
        _ => return Ok(()),
    };
    Err(Status::forbidden(resource, &target.name, &why))
}

/// Whether a node agent may make this change to its Node or to its pod.
///
/// # Errors
/// 403 with Kubernetes' message.
pub fn check_plan(context: &RequestContext, target: &Target, current: Option<&Current>, plan: &Plan) -> Result<(), Status> {
    let (Some(node), Change::Put(new)) = (context.node_name(), &plan.change) else { return Ok(()) };
    let resource = &target.resource;
    let stored = |pointer: &str| current.and_then(|current| current.value.pointer(pointer));
    // Other nodes route the traffic for this range to the node that has it. Kubelets never set it.
    if resource.group.is_empty()
        && resource.plural == "nodes"
        && ["/spec/podCIDR", "/spec/podCIDRs"].into_iter().any(|pointer| stored(pointer) != new.pointer(pointer))
    {
        let why = format!("node \"{node}\" is not allowed to choose its pod CIDR");
        return Err(Status::forbidden(resource, &target.name, &why));
    }
    let forbidden_labels = match (resource.group.as_ref(), resource.plural.as_ref()) {
        ("", "nodes") => forbidden_labels(current.map_or(&Value::Null, |current| &current.value), new),
        _ => String::new(),
    };
    let Some(current) = current else {
        if forbidden_labels.is_empty() {
            return Ok(());
        }
        let why = format!("node \"{node}\" is not allowed to set the following labels: {forbidden_labels}");
        return Err(Status::forbidden(resource, &target.name, &why));
    };
    let differs = |pointer: &str| current.value.pointer(pointer) != new.pointer(pointer);
    let why = match (resource.group.as_ref(), resource.plural.as_ref()) {
        ("", "nodes") if differs("/spec/taints") => format!("node \"{node}\" is not allowed to modify taints"),
        ("", "nodes") if differs("/metadata/ownerReferences") => {
            format!("node \"{node}\" is not allowed to modify ownerReferences")
        }
        ("", "nodes") if !forbidden_labels.is_empty() => format!("is not allowed to modify labels: {forbidden_labels}"),
        ("", "pods") if differs("/metadata/labels") => format!("node \"{node}\" cannot update labels through pod status"),
        _ => return Ok(()),
    };
    Err(Status::forbidden(resource, &target.name, &why))
}

/// The changed labels that a node may not set itself, separated by commas.
fn forbidden_labels(old: &Value, new: &Value) -> String {
    let labels = |object: &'_ Value| object.pointer("/metadata/labels").and_then(Value::as_object).cloned().unwrap_or_default();
    let (old, new) = (labels(old), labels(new));
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = keys.into_iter().filter(|key| old.get(*key) != new.get(*key) && !node_labels::is_settable_by_node(key));
    changed.map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn bound_to(pod: &Value) -> &str {
    pod.pointer("/spec/nodeName").and_then(Value::as_str).unwrap_or_default()
}
