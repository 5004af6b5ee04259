//! PersistentVolumeClaim: a request for storage.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{
    claim_spec::{self, CLASS_ANNOTATION, class_annotation},
    columns,
};
use crate::{
    cells,
    features::Gate,
    kind::Kind,
    registry::{Context, Part},
    validation::{Field, resources},
};

const SIZE: &str = "resources.requests.storage";
const ATTRIBUTES_CLASS: &str = "volumeAttributesClassName";
const RESIZE_STATES: &[&str] = &[
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
];

pub fn kind() -> Kind {
    Kind::new("v1", "PersistentVolumeClaim")
        .delete_returns_object()
        .defaults_of("core.v1.PersistentVolumeClaim", |claim| claim.set_default("status.phase", "Pending"))
        .defaults_of("core.v1.PersistentVolumeClaimSpec", |spec| spec.set_default("volumeMode", "Filesystem"))
        .prepare_create(|claim, context| {
            claim.set("status.phase", "Pending");
            match_data_sources(claim, &Value::Null, context);
        })
        .prepare_update(match_data_sources)
        .validate(|claim, old, _| {
            claim_spec::validate(&claim.at("spec"));
            claim_spec::warn_of_class_annotation(claim);
            claim_spec::warn(&claim.at("spec"));
            if let Some(old) = old {
                validate_change(claim, old);
            }
        })
        .validate_part(Part::Status, validate_status)
        .columns([
            cells::name(),
            columns::status(),
            cells::text("Volume", "spec.volumeName"),
            cells::column("Capacity", "The size of the bound volume.", |claim| {
                if claim.has("spec.volumeName") { claim.at("status.capacity.storage").as_str().unwrap_or("0") } else { "" }
                    .to_owned()
            }),
            columns::access_modes(
                |claim| if claim.has("spec.volumeName") { claim.at("status.accessModes") } else { &Value::Null },
            ),
            columns::storage_class(),
            columns::attributes_class(),
            cells::age(),
            cells::text("VolumeMode", "spec.volumeMode").wide(),
        ])
}

/// Fills in `dataSource` from `dataSourceRef`, or the reverse (KEP-1495).
fn match_data_sources(claim: &mut Value, old: &Value, context: &Context) {
    let spec = claim.place("spec");
    let had_source = old.has("spec.dataSourceRef");
    let is_foreign = !spec.at("dataSourceRef.namespace").is_zero();
    // Dropping only the namespace would name another object.
    if is_foreign && !had_source && !context.gates.is_on(Gate::CrossNamespaceVolumeDataSource) {
        spec.remove_at("dataSourceRef");
    }
    let source_kind = (spec.at("dataSource.apiGroup").text(), spec.at("dataSource.kind").text());
    let is_built_in = matches!(source_kind, ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot"));
    match (spec.get("dataSource").cloned(), spec.get("dataSourceRef").cloned()) {
        (Some(source), None) if is_built_in || had_source => spec.set("dataSourceRef", source),
        (Some(_), None) => drop(spec.remove_at("dataSource")),
        (None, Some(mut source)) if !is_foreign => {
            source.remove_at("namespace");
            spec.set("dataSource", source);
        }
        _ => {}
    }
}

fn validate_change(claim: &Field, old: &Value) {
    let spec = claim.at("spec");
    let old_spec = &old["spec"];
    let is_bound = old.at("status.phase") == "Bound";
    let annotation = class_annotation(claim);
    let old_annotation = class_annotation(old);
    let class = spec["storageClassName"].as_str();
    // A claim without a class can get one, and a class can move from the annotation to the field.
    let may_set_class = !old_spec.has("storageClassName") && (old_annotation.is_none() || old_annotation == class);
    if annotation.unwrap_or_default() != old_annotation.unwrap_or_default() && !(may_set_class && annotation.is_none()) {
        claim.at("metadata.annotations").at(CLASS_ANNOTATION).invalid_value(annotation.unwrap_or_default(), "field is immutable");
    }
    let [size, old_size, capacity] =
        [spec.value().at(SIZE), old_spec.at(SIZE), old.at("status.capacity.storage")].map(|size| claim.with(size).quantity());
    let changeable = [
        ("volumeName", !old_spec.has("volumeName")),
        ("storageClassName", may_set_class),
        (SIZE, is_bound || size == old_size),
        (ATTRIBUTES_CLASS, is_bound),
    ];
    let mut allowed = old_spec.clone();
    for (path, _) in changeable.iter().filter(|(_, may_change)| *may_change) {
        allowed.copy_from(&spec, path);
    }
    if *spec != allowed {
        spec.forbidden(
            "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims",
        );
    }
    if size < old_size && size <= capacity {
        spec.at(SIZE).forbidden("field can not be less than status.capacity");
    }
    // Kubernetes' path lacks `spec`.
    claim.with(&spec).immutable(old_spec, &["volumeMode"]);
    let attributes = spec.at(ATTRIBUTES_CLASS);
    if attributes.is_zero() && *attributes != old_spec[ATTRIBUTES_CLASS] && old.has("status.currentVolumeAttributesClassName") {
        let value = if attributes.is_null() { "nil" } else { "empty string" };
        attributes.forbidden(format!("update to {value} is forbidden when status.currentVolumeAttributesClassName is not nil"));
    }
}

fn validate_status(claim: &Field, _: &Value, _: &Context) {
    for (_, size) in claim.at("status.capacity").each_entry() {
        claim_spec::refuse_negative_size(&size);
    }
    let states = claim.at("status.allocatedResourceStatuses");
    let allocated = claim.at("status.allocatedResources");
    for (name, state) in states.each_entry() {
        validate_resource_name(&states.with(&name.into()));
        if !RESIZE_STATES.contains(&state.text()) {
            states.with(&name.into()).unsupported(RESIZE_STATES);
        }
    }
    for (name, size) in allocated.each_entry() {
        validate_resource_name(&allocated.with(&name.into()));
        claim_spec::refuse_negative_size(&size);
    }
}

fn validate_resource_name(name: &Field) {
    name.syntax(names::is_qualified_name);
    if names::is_qualified_name(name.text()).is_empty() && resources::is_native(name.text()) {
        name.one_of(&["storage"]);
    }
}
