//! StorageVersion: the versions in which each API server writes and reads a resource.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_primitives::{field::FieldError, names};
use trireme_schema::json::Json;

use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

pub fn kind() -> Kind {
    Kind::new("internal.apiserver.k8s.io/v1alpha1", "StorageVersion")
        .put_needs_version()
        .status_keeps_metadata()
        .name_rule(is_group_and_resource)
        .validate_part(Part::Status, validate_status)
        .columns([
            cells::name(),
            cells::text_or("CommonEncodingVersion", "status.commonEncodingVersion", "<unset>"),
            cells::column("StorageVersions", "The version that each server writes.", servers_cell),
            cells::age(),
        ])
}

fn servers_cell(object: &Value) -> String {
    let servers = object.at("status.storageVersions").items();
    let first: Vec<String> = servers.iter().take(3).map(describe_server).collect();
    if first.is_empty() { "<unset>".to_owned() } else { cells::first_few(&first, servers.len()) }
}

fn describe_server(server: &Value) -> String {
    format!("{}={}", server["apiServerID"].text(), server["encodingVersion"].text())
}

fn prefixed(prefix: &str, reasons: &[String]) -> Vec<String> {
    reasons.iter().map(|why| format!("{prefix} {why}")).collect()
}

fn is_group_and_resource(name: &str) -> Vec<String> {
    let Some((group, resource)) = name.rsplit_once('.') else {
        return vec!["name must be in the form of <group>.<resource>".to_owned()];
    };
    let group = prefixed("the group segment", &names::is_dns1123_subdomain(group));
    [group, prefixed("the resource segment", &names::is_dns1035_label(resource))].concat()
}

fn is_api_version(text: &str) -> Vec<String> {
    let check = |name, part: &str, rule: fn(&str) -> Vec<String>| {
        prefixed(name, &if part.is_empty() { vec!["must be non-empty".to_owned()] } else { rule(part) })
    };
    let (group, version) = match text.split_once('/') {
        Some((group, version)) => (check("group part:", group, names::is_dns1123_subdomain), version),
        None => (Vec::new(), text),
    };
    [group, check("version part:", version, names::is_dns1035_label)].concat()
}

fn validate_status(object: &Field, _: &Value, _: &Context) {
    let status = object.at("status");
    let mut seen = HashSet::new();
    for server in status.at("storageVersions").each() {
        server.at("apiServerID").unique_in(&mut seen);
        validate_server(&server);
    }
    validate_common_version(&status);
    let mut positions = HashMap::new();
    // Kubernetes leaves `conditions` out of these paths.
    for (position, condition) in status.with(&status["conditions"]).each().enumerate() {
        let condition_type = condition.at("type");
        if let Some(earlier) = positions.insert(condition_type.text(), position) {
            condition_type.invalid(format!("the type of the condition is not unique, it also appears in conditions[{earlier}]"));
        }
        condition_type.syntax(names::is_qualified_name);
        condition.at("status").syntax(names::is_qualified_name);
        condition.at("reason").require();
        condition.at("message").require();
    }
}

fn validate_server(server: &Field) {
    let written = server.at("encodingVersion");
    let readable = server.at("decodableVersions");
    server.at("apiServerID").syntax(names::is_dns1123_subdomain);
    validate_version(&written);
    for version in readable.each() {
        validate_version(&version);
    }
    let known: HashSet<&str> = readable.texts().collect();
    if !known.contains(written.text()) {
        readable.invalid(format!("decodableVersions must include encodingVersion {}", written.text()));
    }
    for served in server.at("servedVersions").each() {
        validate_version(&served);
        if !known.contains(served.text()) {
            served.report(|path| {
                let version = served.text();
                let all = readable.texts().collect::<Vec<_>>().join(" ");
                let why = format!("individual served version : {version} must be included in decodableVersions : [{all}]");
                FieldError::invalid(path, version, why)
            });
        }
    }
}

fn validate_version(version: &Field) {
    version.joined_syntax_of(version.text(), is_api_version)
}

fn validate_common_version(status: &Field) {
    let mut written = status["storageVersions"].items().iter().map(|server| server["encodingVersion"].text());
    let common = written.next().filter(|first| written.all(|other| other == *first));
    let claimed = status.at("commonEncodingVersion");
    match common {
        _ if common == claimed.as_str() => {}
        Some(common) if claimed.is_null() => claimed.invalid(format!("the common encoding version is {common}")),
        Some(common) => claimed.invalid(format!("the actual common encoding version is {common}")),
        None => claimed.invalid(
            "should be nil if servers do not agree on the same encoding version, or if there is no server reporting the \
             supported versions yet",
        ),
    }
}
