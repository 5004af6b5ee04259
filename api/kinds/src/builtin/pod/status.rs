//! The `status` subresource of a pod.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{
    annotations, device_status,
    spec::{
        scope::{CONTAINER_LISTS, is_windows},
        security,
    },
};
use crate::{
    features::Gate,
    registry::Context,
    validation::{Field, ip},
};

/// The lists in the status, each with its list in the spec.
const STATUS_LISTS: [(&str, &str); 3] = [
    ("containerStatuses", "containers"),
    ("initContainerStatuses", "initContainers"),
    ("ephemeralContainerStatuses", "ephemeralContainers"),
];
const OBSERVED: &str = "observedGeneration";

pub fn is_finished(pod: &Value) -> bool {
    matches!(pod.at("status.phase").text(), "Succeeded" | "Failed")
}

/// Keeps the fields that older clients do not know and would remove.
pub fn prepare(pod: &mut Value, old: &Value) {
    pod.copy_from(old, "metadata.deletionTimestamp");
    let status = pod.place("status");
    let old = &old["status"];
    keep_if_unset(status, old, "qosClass");
    keep_if_unset(status, old, OBSERVED);
    let observed = old["conditions"].items().iter().rev().filter(|condition| condition.has(OBSERVED));
    let mut by_type: HashMap<&str, &Value> = observed.map(|condition| (condition["type"].text(), condition)).collect();
    for condition in status.items_mut("conditions") {
        if let Some(old) = by_type.remove(condition["type"].text()) {
            keep_if_unset(condition, old, OBSERVED);
        }
    }
}

fn keep_if_unset(new: &mut Value, old: &Value, name: &str) {
    if !new.has(name) {
        new.copy_from(old, name);
    }
}

pub fn validate(pod: &Field, old: &Value, context: &Context) {
    annotations::validate_update(pod, old, context.gates);
    let status = pod.at("status");
    let spec = &old["spec"];
    let old = &old["status"];
    for condition in status.at("conditions").each() {
        observed_generation(&condition);
        condition.shown_as("Type").syntax_of(condition["type"].text(), names::is_qualified_name);
    }
    if let Some(node) = status.given("nominatedNodeName").filter(|node| *node.value() != old["nominatedNodeName"]) {
        node.syntax(names::is_dns1123_subdomain);
        if spec.has("nodeName") && context.gates.is_on(Gate::ClearingNominatedNodeNameAfterBinding) {
            node.forbidden("may not be set on pods that are already bound to a node");
        }
    }
    observed_generation(&status);
    status.immutable(old, &["qosClass"]);
    for (statuses, list) in STATUS_LISTS.iter() {
        restarts(&status.at(statuses), &old[statuses], spec, list);
    }
    device_status::validate_claims(&status, spec);
    addresses(&status.at("podIPs"), &old["podIPs"]);
    if status.has("hostIPs") && status["hostIPs"][0]["ip"].text() != status["hostIP"].text() {
        status.at("hostIPs").index(0).at("ip").invalid("must be equal to `hostIP`");
    }
    addresses(&status.at("hostIPs"), &old["hostIPs"]);
    for (statuses, list) in STATUS_LISTS {
        let Some(statuses) = status.given(statuses) else { continue };
        for status in statuses.each() {
            user_and_mounts(&status, spec);
        }
        device_status::validate_health(&statuses, spec, list);
    }
}

fn observed_generation(owner: &Field) {
    if owner[OBSERVED].int() < 0 {
        owner.at(OBSERVED).invalid("must be a non-negative integer");
    }
}

/// Checks that a terminated container runs again only if its restart policy allows that.
fn restarts(statuses: &Field, old: &Value, spec: &Value, list: &str) {
    let mut ended = old.items().iter().enumerate().filter(|(_, status)| status.has("state.terminated")).peekable();
    let mut rules = CONTAINER_LISTS.iter().flat_map(|list| spec[list].items()).flat_map(|it| it["restartPolicyRules"].items());
    let is_ephemeral = list == "ephemeralContainers";
    if ended.peek().is_none() || !is_ephemeral && rules.any(|rule| rule["action"] == "RestartAllContainers") {
        return;
    }
    let mut alive: HashSet<&str> =
        statuses.items().iter().filter(|status| !status.has("state.terminated")).map(|status| status["name"].text()).collect();
    let containers: HashMap<&str, &Value> =
        spec[list].items().iter().map(|container| (container["name"].text(), container)).collect();
    for (position, old) in ended.filter(|(_, old)| alive.remove(old["name"].text())) {
        let exit_code = old.at("state.terminated.exitCode");
        if is_ephemeral || !containers.get(old["name"].text()).is_some_and(|container| may_restart(container, spec, exit_code)) {
            statuses.index(position).at("state").forbidden("may not be transitioned to non-terminated state");
        }
    }
}

fn may_restart(container: &Value, spec: &Value, exit_code: &Value) -> bool {
    let applies =
        |rule: &Value| rule.at("exitCodes.values").items().contains(exit_code) == (rule.at("exitCodes.operator") == "In");
    let policy = container.get("restartPolicy").unwrap_or(&spec["restartPolicy"]);
    policy == "Always" || policy == "OnFailure" && exit_code != 0 || container["restartPolicyRules"].items().iter().any(applies)
}

fn addresses(list: &Field, old: &Value) {
    if list.value() == old {
        return;
    }
    for address in list.each() {
        address.syntax_of(address["ip"].text(), ip::is_ip);
    }
    let count = list.items().len();
    if count > 2 || count == 2 && !ip::is_dual_stack(list.items().iter().map(|address| address["ip"].text())) {
        list.invalid("may specify no more than one IP for each IP family");
    }
}

fn user_and_mounts(status: &Field, spec: &Value) {
    match status.given("user.linux") {
        Some(user) if is_windows(spec) => user.forbidden("cannot be set for a windows pod"),
        Some(user) => security::ids(&user, &["uid", "gid"]),
        None => {}
    }
    for mount in status.at("volumeMounts").each().filter(|mount| mount.has("volumeStatus.image")) {
        let image =
            mount.shown_as("volumeStatus.imageVolumeStatus.imageRef").with(mount.value().at("volumeStatus.image.imageRef"));
        image.require_because("imageRef must not be empty");
        image.max_bytes(256);
    }
}
