//! StorageVersionMigration: a request to write all objects of a resource again, in the current stored version.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

pub fn kind() -> Kind {
    let mut name = cells::name();
    name.definition.format.clear();
    Kind::new("storagemigration.k8s.io/v1beta1", "StorageVersionMigration")
        .put_needs_version()
        .status_keeps_metadata()
        .validate(validate)
        .validate_part(Part::Status, validate_status)
        .columns([
            name,
            cells::column("Resource", "What is migrated.", resource_cell),
            cells::column("Status", "The progress.", progress),
        ])
}

fn resource_cell(migration: &Value) -> String {
    let [resource, group] = ["spec.resource.resource", "spec.resource.group"].map(|path| migration.at(path).text());
    if group.is_empty() { resource.to_owned() } else { format!("{resource}.{group}") }
}

fn progress(migration: &Value) -> String {
    let holding = migration.at("status.conditions").items().iter().filter(|condition| condition["status"] == "True");
    let mut types = holding.map(|condition| condition["type"].text());
    types.rfind(|name| ["Running", "Succeeded", "Failed"].contains(name)).unwrap_or("Unknown").to_owned()
}

fn validate(migration: &Field, old: Option<&Value>, _: &Context) {
    let resource = migration.at("spec.resource.resource");
    let group = migration.at("spec.resource.group");
    if resource.require_because("resource is required to be set") {
        resource.joined_syntax_of(resource.text(), names::is_dns1035_label);
    }
    if !group.is_zero() {
        group.joined_syntax_of(group.text(), names::is_dns1123_subdomain);
    }
    if let Some(old) = old {
        migration.immutable(old, &["spec"]);
    }
}

fn validate_status(migration: &Field, old: &Value, _: &Context) {
    let version = migration.at("status.resourceVersion");
    let conditions = migration.at("status.conditions");
    if version.text().starts_with('0') || !version.text().bytes().all(|digit| digit.is_ascii_digit()) {
        version.invalid(format!("resource version is not well formed: {}", version.text()));
    }
    conditions.conditions();
    if old.has("status.resourceVersion") {
        migration.immutable(old, &["status.resourceVersion"]);
    }
    if is_condition_true(migration, "Succeeded") && is_condition_true(migration, "Failed") {
        conditions.invalid("Both success and failed conditions cannot be true at the same time");
    }
    for (name, word) in [("Succeeded", "Success"), ("Failed", "Failed")] {
        if is_condition_true(old, name) && !is_condition_true(migration, name) {
            conditions.invalid(format!("{word} condition cannot be set to false once it is true"));
        }
    }
}

fn is_condition_true(migration: &Value, name: &str) -> bool {
    cells::condition(migration, name)["status"] == "True"
}
