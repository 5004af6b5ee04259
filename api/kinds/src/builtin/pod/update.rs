//! Validates updates of a pod, and of its ephemeral containers.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_schema::json::Json;

use super::{
    annotations, changes,
    spec::{self, scheduling::REQUIRED_NODE_TERMS, scope::names_in},
};
use crate::{registry::Context, validation::Field};

const UPDATABLE: &str = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,\
                         `spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` \
                         (allow it to be set to 1 if it was previously negative)";

pub fn validate(pod: &Field, old: &Value, context: &Context) {
    annotations::validate_update(pod, old, context.gates);
    let spec = pod.at("spec");
    let old = &old["spec"];
    // Finalizers must stay removable, even if the spec was stored under other rules or feature gates.
    if spec.value() == old {
        return;
    }
    spec::validate_pod(pod, context.gates);
    for list in ["containers", "initContainers"] {
        if spec[list].items().len() != old[list].items().len() {
            return spec.at(list).forbidden("pod updates may not add or remove containers");
        }
    }
    let deadline = spec.at("activeDeadlineSeconds");
    let range = 0..=i64::from(i32::MAX);
    match (deadline.as_i64(), old["activeDeadlineSeconds"].as_i64()) {
        (Some(seconds), _) if !range.contains(&seconds) => return deadline.between(range),
        (Some(seconds), Some(before)) if seconds > before => {
            return deadline.invalid("must be less than or equal to previous value");
        }
        (None, Some(_)) => deadline.invalid("must not update from a positive integer to nil value"),
        _ => {}
    }
    tolerations(&spec.at("tolerations"), &old["tolerations"]);
    let old_gates = names_in(&old["schedulingGates"]);
    for name in spec.at("schedulingGates").each().map(|gate| gate.at("name")).filter(|name| !old_gates.contains(name.text())) {
        name.forbidden(format!("only deletion is allowed, but found new scheduling gate '{}'", name.text()));
    }
    let mut rest = spec.value().clone();
    changes::copy_container_field(&mut rest, old, "image");
    for path in ["activeDeadlineSeconds", "schedulingGates", "tolerations"].iter() {
        rest.copy_from(old, path);
    }
    if !old_gates.is_empty() {
        narrowed_nodes(&spec, old);
        rest.copy_from(old, "nodeSelector");
        changes::copy_node_affinity(&mut rest, old);
    }
    if let Some(difference) = changes::describe(&rest, old) {
        spec.forbidden(format!("pod updates may not change fields other than {UPDATABLE}\n{difference}"));
    }
}

fn tolerations(new: &Field, old: &Value) {
    fn identity(toleration: &Value) -> [&str; 4] {
        ["key", "operator", "value", "effect"].map(|name| toleration[name].text())
    }
    let present: HashSet<_> = new.items().iter().map(identity).collect();
    if !old.items().iter().all(|toleration| present.contains(&identity(toleration))) {
        new.forbidden("existing toleration can not be modified except its tolerationSeconds");
    }
}

/// A pod with scheduling gates may be restricted to fewer nodes (KEP-3838).
fn narrowed_nodes(spec: &Field, old: &Value) {
    if old["nodeSelector"].entries().any(|(key, value)| spec["nodeSelector"][key] != *value) {
        spec.at("nodeSelector").invalid("only additions to spec.nodeSelector are allowed (no mutations or deletions)");
    }
    let terms = spec.at(REQUIRED_NODE_TERMS);
    let old_terms = old.at(REQUIRED_NODE_TERMS).items();
    if !old_terms.is_empty() && terms.items().len() != old_terms.len() {
        return terms.invalid("no additions/deletions to non-empty NodeSelectorTerms list are allowed");
    }
    for (term, old) in terms.each().zip(old_terms) {
        // An empty term matches no node, so an addition would widen it.
        if old.is_zero() != term.is_zero() || !old.entries().all(|(list, old)| term[list].items().starts_with(old.items())) {
            term.invalid("only additions are allowed (no mutations or deletions)");
        }
    }
}

pub fn validate_ephemeral_containers(pod: &Field, old: &Value, context: &Context) {
    if annotations::is_mirror(old) {
        return pod.key("").forbidden("static pods do not support ephemeral containers");
    }
    spec::validate_pod(pod, context.gates);
    let containers = pod.at("spec.ephemeralContainers");
    let by_name: HashMap<&str, &Value> =
        containers.items().iter().map(|container| (container["name"].text(), container)).collect();
    for old in old.at("spec.ephemeralContainers").items() {
        let refused = match by_name.get(old["name"].text()).map(|new| changes::describe(new, old)) {
            None => "removed\n".to_owned(),
            Some(Some(difference)) => format!("changed\n{difference}"),
            Some(None) => continue,
        };
        containers.forbidden(format!("existing ephemeral containers {} may not be {refused}", old["name"]));
    }
}
