//! The annotations of pods and templates that have a meaning. Most are older forms of fields.

use std::collections::{BTreeMap, HashSet};

use serde_json::{Value, json};
use trireme_schema::{json::Json, normalize::normalize, parse::parse_json, types};

use super::spec::{
    scope::{CONTAINER_LISTS, all_containers, is_windows},
    security::APP_ARMOR_NAME_LIMIT_BYTES,
};
use crate::{
    features::{FeatureGates, Gate},
    validation::Field,
};

const MIRROR: &str = "kubernetes.io/config.mirror";
const TOLERATIONS: &str = "scheduler.alpha.kubernetes.io/tolerations";
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";
const POD_SECCOMP: &str = "seccomp.security.alpha.kubernetes.io/pod";
const SECCOMP_PREFIX: &str = "container.seccomp.security.alpha.kubernetes.io/";
const APP_ARMOR_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";
const SECCOMP_FIELD: &str = "securityContext.seccompProfile";
const APP_ARMOR_FIELD: &str = "securityContext.appArmorProfile";

/// Whether the pod stands for one that a node runs from a file.
pub fn is_mirror(pod: &Value) -> bool {
    pod.at("metadata.annotations").get(MIRROR).is_some()
}

/// Old nodes would run the init containers in these annotations, which nothing validates.
pub fn remove_obsolete(pod: &mut Value) {
    let Some(annotations) = pod.at_mut("metadata.annotations").and_then(Value::as_object_mut) else { return };
    annotations.retain(|key, _| {
        !matches!(
            key.split_once('/'),
            Some(("pod.alpha.kubernetes.io" | "pod.beta.kubernetes.io", "init-containers" | "init-container-statuses"))
        )
    });
    if annotations.is_empty() {
        pod.remove_at("metadata.annotations");
    }
}

/// The annotations with a prefix, by the name of their container.
fn by_container<'a>(annotations: &'a Value, prefix: &str) -> BTreeMap<&'a str, &'a str> {
    annotations.entries().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value.text()))).collect()
}

/// The value of the field that means the same as a seccomp or AppArmor annotation; null if there is none.
fn profile(annotation: &str) -> Value {
    match (annotation, annotation.strip_prefix("localhost/")) {
        (_, Some(name)) => json!({ "type": "Localhost", "localhostProfile": name }),
        ("runtime/default" | "docker/default", _) => json!({ "type": "RuntimeDefault" }),
        ("unconfined", _) => json!({ "type": "Unconfined" }),
        _ => Value::Null,
    }
}

pub fn validate(annotations: &Field, spec: &Field, gates: &FeatureGates) {
    if annotations.is_null() {
        return;
    }
    if !annotations[MIRROR].is_null() && !spec.has("nodeName") {
        annotations.key(MIRROR).invalid("must set spec.nodeName if mirror pod annotation is set");
    }
    if !annotations[TOLERATIONS].is_zero() {
        match parse_tolerations(annotations[TOLERATIONS].text()) {
            Ok(tolerations) => annotations.at(TOLERATIONS).with(&tolerations).tolerations(gates),
            Err(why) => annotations.invalid_value(TOLERATIONS, why),
        }
    }
    if !annotations[DELETION_COST].as_str().is_none_or(is_deletion_cost) && gates.is_on(Gate::PodDeletionCost) {
        annotations.key(DELETION_COST).invalid("must be a 32bit integer");
    }
    for (key, value) in annotations.value().entries().filter(|(key, _)| *key == POD_SECCOMP || key.starts_with(SECCOMP_PREFIX)) {
        match profile(value.text()) {
            Value::Null => annotations.at(key).with(value).invalid("must be a valid seccomp profile"),
            profile => annotations.at(key).with(&profile["localhostProfile"]).descending_path(),
        }
    }
    let containers: HashSet<&str> = all_containers(spec).map(|container| container.value()["name"].text()).collect();
    for (key, value) in annotations.each_entry() {
        let Some(name) = key.strip_prefix(APP_ARMOR_PREFIX) else { continue };
        if !containers.contains(name) {
            value.invalid_value(name, "container not found");
        }
        if !matches!(value.text(), "" | "runtime/default" | "unconfined") && !value.text().starts_with("localhost/") {
            value.invalid(format!("invalid AppArmor profile name: {}", *value));
        }
    }
}

fn is_deletion_cost(cost: &str) -> bool {
    cost == "0" || !cost.starts_with(['+', '0']) && cost.parse::<i32>().is_ok()
}

fn parse_tolerations(text: &str) -> Result<Value, String> {
    let mut tolerations = parse_json(text.as_bytes()).map_err(|error| error.to_string())?.value;
    if let Some(list) = types::named("core.v1.PodSpec").unwrap_or_default().child("tolerations") {
        normalize(list, &mut tolerations).map_err(|error| error.0)?;
    }
    Ok(tolerations)
}

pub fn validate_update(pod: &Field, old: &Value, gates: &FeatureGates) {
    let new = pod.at("metadata.annotations");
    let old = old.at("metadata.annotations");
    if new.value() == old {
        return;
    }
    let changed = old.entries().filter(|(key, value)| new[key] != **value).map(|(key, _)| (key, "remove or update"));
    let added = new.entries().filter(|(key, _)| old[key].is_null()).map(|(key, _)| (key, "add"));
    for (key, verb) in changed.chain(added) {
        if key == MIRROR {
            new.key(key).forbidden(format!("may not {verb} mirror pod annotation"));
        } else if key.starts_with(APP_ARMOR_PREFIX) {
            new.key(key).forbidden(format!("may not {verb} AppArmor annotations"));
        }
    }
    validate(&new, &pod.at("spec"), gates);
}

/// Checks that security profiles are the same in annotations and fields.
pub fn validate_profiles(pod: &Field) {
    let Some(annotations) = pod.given("metadata.annotations") else { return };
    let spec = pod.at("spec");
    compare(&spec.at(SECCOMP_FIELD), annotations[POD_SECCOMP].as_str(), "seccomp");
    let [mut seccomp, mut app_armor] = [SECCOMP_PREFIX, APP_ARMOR_PREFIX].map(|prefix| by_container(&annotations, prefix));
    for container in all_containers(&spec) {
        compare(&container.at(SECCOMP_FIELD), seccomp.remove(container["name"].text()), "seccomp");
    }
    if !is_windows(&spec) {
        for container in all_containers(&spec) {
            let inherited = || container.at(APP_ARMOR_FIELD).with(spec.value().at(APP_ARMOR_FIELD));
            compare(
                &container.given(APP_ARMOR_FIELD).unwrap_or_else(inherited),
                app_armor.remove(container["name"].text()),
                "apparmor",
            );
        }
    }
}

fn compare(field: &Field, annotation: Option<&str>, mechanism: &str) {
    if field.is_null() {
        return;
    }
    let Some(annotated) = annotation.map(profile) else { return };
    let mut parts = [("type", "type"), ("localhostProfile", "profile")].into_iter();
    if let Some((name, noun)) = parts.find(|(name, _)| field[name] != annotated[name]) {
        field.at(name).forbidden(format!("{mechanism} {noun} in annotation and field must match"));
    }
}

/// Gives the containers of a new pod the AppArmor profiles of their annotations (KEP-24).
pub fn copy_app_armor_to_fields(pod: &mut Value) {
    let mut profiles: BTreeMap<String, String> = by_container(pod.at("metadata.annotations"), APP_ARMOR_PREFIX)
        .into_iter()
        .filter(|(_, text)| text.strip_prefix("localhost/").is_none_or(is_app_armor_name))
        .filter(|(_, text)| {
            ![&Value::Null, pod["spec"].at(APP_ARMOR_FIELD)].contains(&&profile(text)) && !is_windows(&pod["spec"])
        })
        .map(|(name, text)| (name.to_owned(), text.to_owned()))
        .collect();
    for list in CONTAINER_LISTS {
        for container in pod.place("spec").items_mut(list) {
            if let Some(annotation) = profiles.remove(container["name"].text()) {
                container.set_default(APP_ARMOR_FIELD, profile(&annotation));
            }
        }
    }
}

fn is_app_armor_name(name: &str) -> bool {
    (1..=APP_ARMOR_NAME_LIMIT_BYTES).contains(&name.len()) && name.trim() == name
}

pub fn warn(pod: &Field) {
    let Some(annotations) = pod.given("metadata.annotations") else { return };
    let spec = pod.at("spec");
    let warn = |key: &str, state: &str, field: &str| {
        if !annotations[key].is_null() {
            annotations.key(key).warn(format!("{state}; use the {field:?} field instead"));
        }
    };
    warn("scheduler.alpha.kubernetes.io/critical-pod", "non-functional in v1.16+", "priorityClassName");
    warn("security.alpha.kubernetes.io/sysctls", "non-functional in v1.11+", "sysctls");
    warn("security.alpha.kubernetes.io/unsafe-sysctls", "non-functional in v1.11+", "sysctls");
    if !spec.has(SECCOMP_FIELD) {
        warn(POD_SECCOMP, "non-functional in v1.27+", "seccompProfile");
    }
    for container in all_containers(&spec) {
        let [seccomp, app_armor] = [SECCOMP_PREFIX, APP_ARMOR_PREFIX].map(|prefix| [prefix, container["name"].text()].concat());
        if !container.has(SECCOMP_FIELD) {
            warn(&seccomp, "non-functional in v1.27+", "seccompProfile");
        }
        // In a pod, the container's field may be a copy of the annotation.
        let is_replaced = if container.has(APP_ARMOR_FIELD) { pod["kind"] != "Pod" } else { spec.has(APP_ARMOR_FIELD) };
        if !is_replaced {
            warn(&app_armor, "deprecated since v1.30", "appArmorProfile");
        }
    }
}
