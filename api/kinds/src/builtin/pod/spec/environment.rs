//! The environment variables of containers, and the downward API.

use trireme_primitives::names;
use trireme_schema::json::Json;

use super::scope::{Scope, all_containers};
use crate::validation::{Field, resources::HUGE_PAGES};

const VARIABLE_FIELDS: &[&str] = &[
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];
pub const FILE_FIELDS: &[&str] =
    &["metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid"];
/// Fields that are allowed nowhere, but get the same message as those that are allowed elsewhere.
const OTHER_FIELDS: &[&str] = &["spec.restartPolicy", "spec.schedulerName", "status.phase"];
const RESOURCES: &[&str] =
    &["limits.cpu", "limits.ephemeral-storage", "limits.memory", "requests.cpu", "requests.ephemeral-storage", "requests.memory"];
const BYTE_DIVISORS: &str = "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei";
const SEVERAL_SOURCES: &str = "may not have more than one field specified at a time";

pub fn validate(container: &Field) {
    for variable in container.at("env").each() {
        variable.at("name").required_syntax(names::is_environment_variable_name);
        let Some(source) = variable.given("valueFrom") else { continue };
        value_source(&source);
        let why = match source.entries().count() {
            0 => "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`",
            _ if variable.has("value") => "may not be specified when `value` is not empty",
            1 => continue,
            _ => SEVERAL_SOURCES,
        };
        source.invalid_value("", why);
    }
    let sources = container.at("envFrom");
    for source in sources.each() {
        source.at("prefix").optional_syntax(names::is_environment_variable_name);
        for reference in source.each_given(&["configMapRef", "secretRef"]) {
            reference.at("name").required_syntax(|name| names::is_dns1123_subdomain(&names::mask_trailing_dash(name)));
        }
        match (source.has("configMapRef"), source.has("secretRef")) {
            (false, false) => sources.invalid_value("", "must specify one of: `configMapRef` or `secretRef`"),
            (true, true) => sources.invalid_value("", SEVERAL_SOURCES),
            _ => {}
        }
    }
}

fn value_source(source: &Field) {
    for selector in source.given("fieldRef").iter() {
        pod_field(selector, VARIABLE_FIELDS);
    }
    if let Some(reference) = source.given("resourceFieldRef") {
        resource_field(&reference);
    }
    for selector in source.each_given(&["configMapKeyRef", "secretKeyRef"]) {
        selector.at("name").syntax(names::is_dns1123_subdomain);
        selector.at("key").required_syntax(names::is_config_map_key);
    }
    if let Some(selector) = source.given("fileKeyRef") {
        selector.at("key").required_syntax(names::is_environment_variable_name);
        selector.at("volumeName").required_syntax(names::is_dns1123_label);
        selector.at("path").require();
        selector.at("path").no_backsteps();
    }
}

/// An `ObjectFieldSelector`.
pub fn pod_field(selector: &Field, supported: &[&str]) {
    let path = selector.at("fieldPath");
    let version = selector["apiVersion"].text();
    let name = if path.text() == "spec.host" { "spec.nodeName" } else { path.text() };
    let unknown = |why: &str, what: &str| path.invalid(format!("error converting fieldPath: {why}: {what}"));
    match name.strip_suffix("']").and_then(|rest| rest.split_once("['")) {
        _ if name.is_empty() => path.missing(""),
        _ if version != "v1" => unknown("unsupported pod version", version),
        Some(("metadata.annotations", key)) => selector.syntax_of(&key.to_lowercase(), names::is_qualified_name),
        Some(("metadata.labels", key)) => selector.syntax_of(key, names::is_qualified_name),
        Some(_) => unknown("field label does not support subscript", name),
        None if supported.contains(&name) => {}
        None if [VARIABLE_FIELDS, FILE_FIELDS, OTHER_FIELDS].iter().any(|known| known.contains(&name)) => {
            path.unsupported(supported)
        }
        None => unknown("field label not supported", name),
    }
}

/// A `ResourceFieldSelector`.
pub fn resource_field(selector: &Field) {
    let resource = selector.at("resource");
    let divisor = selector.at("divisor");
    let (noun, divisors) = match resource.text().strip_prefix("limits.").or(resource.text().strip_prefix("requests.")) {
        Some("cpu") => ("cpu", "1m and 1"),
        Some("memory") => ("memory", BYTE_DIVISORS),
        Some("ephemeral-storage") => ("local ephemeral storage", BYTE_DIVISORS),
        Some(name) if name.starts_with(HUGE_PAGES) => ("hugepages", BYTE_DIVISORS),
        _ => return resource.required_one_of(RESOURCES),
    };
    if !divisor.quantity().is_zero() && !divisors.split([',', ' ']).any(|allowed| allowed == divisor.text()) {
        divisor
            .invalid_value(resource.text(), format!("only divisor's values {divisors} are supported with the {noun} resource"));
    }
}

/// Checks the volumes that variables are read from (KEP-3721).
pub fn file_volumes(spec: &Field, scope: &Scope) {
    let variables = all_containers(spec).flat_map(|container| container.at("env").each());
    for name in variables.filter_map(|variable| variable.given("valueFrom.fileKeyRef.volumeName")) {
        match scope.volumes.get(name.text()) {
            None => name.not_found(),
            Some(volume) if volume.has("emptyDir") => {}
            Some(_) => name.invalid("referenced volume must be of type emptyDir"),
        }
    }
}
