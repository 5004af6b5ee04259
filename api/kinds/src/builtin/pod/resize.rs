//! The `resize` subresource: changes the CPU and memory of a pod that exists (KEP-1287).

use serde_json::Value;
use trireme_schema::json::Json;

use super::{
    amounts, annotations, changes,
    spec::{self, scope::is_windows},
};
use crate::{features::Gate, registry::Context, validation::Field};

const POD_LEVEL_GATE: Gate = Gate::InPlacePodLevelResourcesVerticalScaling;

/// Copies what a resize may change from the client's spec.
pub fn copy_resources(spec: &mut Value, wanted: &Value, context: &Context) {
    for list in ["containers", "initContainers"] {
        let [stored_names, wanted_names] =
            [&*spec, wanted].map(|spec| spec[list].items().iter().map(|container| &container["name"]));
        // Validation refuses such a list.
        if stored_names.ne(wanted_names) {
            spec.copy_from(wanted, list);
        }
    }
    changes::copy_container_field(spec, wanted, "resources");
    changes::copy_container_field(spec, wanted, "resizePolicy");
    if context.gates.is_on(POD_LEVEL_GATE) {
        spec.copy_from(wanted, "resources");
    }
}

pub fn validate(pod: &Field, old: &Value, context: &Context) {
    let spec = pod.at("spec");
    let status = &old["status"];
    if annotations::is_mirror(old) {
        return pod.key("").forbidden("static pods cannot be resized");
    }
    if is_windows(&spec) {
        return pod.key("").forbidden("windows pods cannot be resized");
    }
    spec::validate_pod(pod, context.gates);
    if status["qosClass"] != amounts::qos_class(&spec) {
        spec.invalid_value(status["qosClass"].text(), "Pod QOS Class may not change as a result of resizing");
    }
    let running = status["containerStatuses"].items().iter().find(|container| container.has("state.running"));
    if running.is_some_and(|container| !container.has("resources")) {
        spec.forbidden("Pod running on node without support for resize");
    }
    if !spec["resources"].is_zero() && !context.gates.is_on(POD_LEVEL_GATE) {
        let why = format!(
            "resize of pods with pod-level resources is forbidden when {}Enabled feature gate is disabled",
            POD_LEVEL_GATE.name()
        );
        return pod.key("").forbidden(why);
    }
    pod_level(&spec, &old["spec"]);
    if status.has("nodeAllocatableResourceClaimStatuses") {
        spec.forbidden("pods with node allocatable resource claims cannot be resized");
    }
    let errors = pod.error_count();
    for list in ["containers", "initContainers"].iter() {
        same_order(&spec, &old["spec"], list);
    }
    if pod.error_count() == errors {
        containers(&spec, &old["spec"], context);
    }
}

fn pod_level(spec: &Field, old: &Value) {
    if !spec.has("resources") && !old["resources"].is_zero() {
        return spec.at("resources").forbidden("pod-level resources cannot be removed");
    }
    nothing_removed(spec, old, "pod-level resource");
    if changes_other_resources(spec, old) {
        spec.forbidden("only cpu and memory resources are mutable at pod-level");
    }
}

fn same_order(spec: &Field, old: &Value, list: &str) {
    if spec[list].items().len() != old[list].items().len() {
        return spec.at(list).forbidden(format!("{list} may not be added or removed on resize"));
    }
    for (container, _) in spec.at(list).each().zip(old[list].items()).filter(|(new, old)| new["name"] != old["name"]) {
        container.at("name").forbidden(format!("{list} may not be renamed or reordered on resize"));
    }
}

fn containers(spec: &Field, old: &Value, context: &Context) {
    let changed =
        |list: &'static str| spec.at(list).each().zip(old[list].items()).filter(|(new, old)| !changes::is_same(new, old));
    for (new, old) in changed("initContainers").chain(changed("containers")) {
        nothing_removed(&new, old, "resource");
    }
    for _ in changed("containers").filter(|(new, old)| changes_other_resources(new, old)) {
        spec.forbidden("only cpu and memory resources are mutable");
    }
    for (container, old) in changed("initContainers") {
        if !amounts::is_sidecar(old) && !context.gates.is_on(Gate::InPlacePodVerticalScalingInitContainers) {
            spec.forbidden("resources for non-sidecar init containers are immutable");
        } else if changes_other_resources(&container, old) {
            container.forbidden("only cpu and memory resources for init or sidecar containers are mutable");
        }
    }
}

fn nothing_removed(owner: &Field, old: &Value, subject: &str) {
    for side in ["requests", "limits"] {
        let amounts = owner.at("resources").at(side);
        if old["resources"][side].entries().any(|(name, _)| amounts[name].is_null()) {
            amounts.forbidden(format!("{subject} {side} cannot be removed"));
        }
    }
}

/// Whether more differs than the amounts of CPU and memory. As in Kubernetes, a container with claims always does.
fn changes_other_resources(owner: &Value, old: &Value) -> bool {
    let others = |owner: &Value, side: &str| {
        amounts::parse(&owner["resources"][side]).into_iter().filter(|(name, _)| name != "cpu" && name != "memory")
    };
    owner["resizePolicy"] != old["resizePolicy"]
        || owner.has("resources.claims")
        || old.has("resources.claims")
        || ["requests", "limits"].iter().any(|side| others(owner, side).ne(others(old, side)))
}
