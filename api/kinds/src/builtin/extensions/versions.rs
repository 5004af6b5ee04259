//! Validates the versions of a CRD: their names, subresources, columns and selectable fields.

use std::collections::{BTreeSet, HashSet};

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{keywords::all_schemas, schema};
use crate::{
    custom::schema::{Schema, is_known_format},
    validation::Field,
};

/// For versions, short names, categories and columns. Kubernetes has no limit, but the catalogue grows with their product.
pub const LIST_LIMIT: usize = 100;
const SELECTABLE_LIMIT: usize = 8;
const SCHEMA: &str = "schema.openAPIV3Schema";

pub fn is_label(name: &str) -> Vec<String> {
    let wrong = names::is_dns1035_label(name);
    if wrong.is_empty() { wrong } else { vec![wrong.join(",")] }
}

/// `old` is null for a new CRD.
pub fn validate(crd: &Field, old: &Value) {
    let spec = crd.at("spec");
    let versions = crd.at("spec.versions");
    let schemas = schemas_of(crd);
    if !versions.max_items(LIST_LIMIT) {
        return;
    }
    if spec["preserveUnknownFields"].flag() && schemas.iter().any(|schema| schema.has("default")) {
        spec.at("preserveUnknownFields").invalid("must be false in order to use defaults in the schema");
    }
    for format in unknown_formats(&schemas).difference(&unknown_formats(&schemas_of(old))) {
        crd.warn(format!("unrecognized format {format:?}"));
    }
    validate_list(&spec);
    // An update of the metadata need not compile everything again.
    if versions.value() != old.at("spec.versions") {
        validate_parts(&spec);
    }
}

fn schemas_of(crd: &Value) -> Vec<&Value> {
    crd.at("spec.versions").items().iter().flat_map(|version| all_schemas(version.at(SCHEMA))).collect()
}

fn unknown_formats<'a>(schemas: &[&'a Value]) -> BTreeSet<&'a str> {
    let unknown = |schema: &&'a Value| schema["format"].as_str().filter(|format| !is_known_format(schema["type"].text(), format));
    schemas.iter().filter_map(unknown).collect()
}

fn validate_list(spec: &Field) {
    let versions = spec.at("versions");
    for version in versions.each() {
        if !version.has(SCHEMA) {
            version.at(SCHEMA).missing("");
        }
        version.at("name").syntax(is_label);
        validate_deprecation(&version);
    }
    let names: Vec<&str> = versions.items().iter().map(|version| version["name"].text()).collect();
    if names.iter().collect::<HashSet<_>>().len() < names.len() {
        versions.invalid_value(names.clone(), "must contain unique version names");
    }
    if versions.items().iter().filter(|version| version["storage"].flag()).count() != 1 {
        versions.invalid_value(names.clone(), "must have exactly one version marked as storage version");
    }
    if let Some(first) = names.first().filter(|name| !name.is_empty()) {
        spec.at("version").syntax_of(first, is_label);
    }
}

fn validate_deprecation(version: &Field) {
    let Some(warning) = version.given("deprecationWarning") else { return };
    match warning.text().len() {
        _ if !version["deprecated"].flag() => return warning.invalid("can only be set for deprecated versions"),
        0 => warning.invalid("must not be an empty string"),
        257.. => warning.invalid("must be <= 256 characters long"),
        _ => {}
    }
    if let Some(at) = warning.text().find(|letter: char| letter.is_control() || letter.is_whitespace() && letter != ' ') {
        warning.invalid(format!("must only contain printable UTF-8 characters; non-printable character found at index {at}"));
    }
}

/// A part of each version, with the versions that it belongs to. If all have the same, Kubernetes validates it once, and reports
/// it as a field of the spec.
fn parts<'a>(spec: &Field<'a>, name: &'a str) -> Vec<(Field<'a>, &'a [Value])> {
    match spec.value()["versions"].items() {
        all @ [first, others @ ..] if others.iter().all(|other| other[name] == first[name]) => {
            vec![(spec.at(if name == "schema" { "validation" } else { name }).with(&first[name]), all)]
        }
        all => spec.at("versions").each().map(|version| version.at(name)).zip(all.chunks(1)).collect(),
    }
}

fn validate_parts(spec: &Field) {
    for (validation, versions) in parts(spec, "schema") {
        for root in validation.given("openAPIV3Schema").iter() {
            schema::validate(root, versions);
        }
    }
    for (subresources, _) in parts(spec, "subresources") {
        if let Some(scale) = subresources.given("scale") {
            validate_scale(&scale);
        }
    }
    for (columns, _) in parts(spec, "additionalPrinterColumns").iter().filter(|(columns, _)| columns.max_items(LIST_LIMIT)) {
        for column in columns.each() {
            validate_column(&column);
        }
    }
    for (fields, versions) in parts(spec, "selectableFields").iter().filter(|(fields, _)| !fields.is_null()) {
        // The first version with an error stands for all.
        let errors_before = fields.error_count();
        for version in versions.iter() {
            if fields.error_count() != errors_before {
                break;
            }
            validate_selectable(fields, &Schema::of_resource(version.at(SCHEMA)));
        }
    }
}

/// Returns whether it is valid.
fn validate_json_path(path: &Field) -> bool {
    let is_valid = path.text().starts_with('.');
    if path.require() && !is_valid {
        path.invalid("must be a simple json path starting with .");
    }
    is_valid
}

fn validate_scale(scale: &Field) {
    validate_scale_path(scale.at("specReplicasPath"), &[".spec."], ".spec");
    validate_scale_path(scale.at("statusReplicasPath"), &[".status."], ".status");
    if !scale["labelSelectorPath"].is_zero() {
        validate_scale_path(scale.at("labelSelectorPath"), &[".spec.", ".status."], "either .spec or .status");
    }
}

fn validate_scale_path(path: Field, prefixes: &[&str], shown_prefixes: &str) {
    if validate_json_path(&path) && !prefixes.iter().any(|prefix| path.text().starts_with(prefix)) {
        path.invalid(format!("should be a json path under {shown_prefixes}"));
    }
}

fn validate_column(column: &Field) {
    const TYPES: &str = "boolean,date,integer,number,string";
    const FORMATS: &str = "byte,date,date-time,double,float,int32,int64,password";
    column.at("name").require();
    for (field, allowed) in [(column.at("type"), TYPES), (column.at("format"), FORMATS)] {
        match field.as_str() {
            Some("") => field.missing(format!("must be one of {allowed}")),
            Some(text) if !allowed.split(',').any(|name| name == text) => field.invalid(format!("must be one of {allowed}")),
            _ => {}
        }
    }
    validate_json_path(&column.shown_as("JSONPath").with(&column["jsonPath"]));
}

fn validate_selectable(fields: &Field, schema: &Schema) {
    let mut seen = HashSet::new();
    for path in fields.each().map(|field| field.at("jsonPath")).filter(Field::require) {
        if path.text().contains('[') {
            path.invalid("is an invalid path: array notation is not allowed");
            continue;
        }
        let (shown, target) = match schema.resolve(path.text()) {
            Ok(found) => found,
            Err(why) => {
                path.invalid(format!("is an invalid path: {why}"));
                continue;
            }
        };
        if shown.split('.').next() == Some("metadata") {
            path.invalid("must not point to fields in metadata");
        }
        if !matches!(target.type_name, "string" | "boolean" | "integer") {
            path.invalid(
                "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed.",
            );
        }
        if !seen.insert(shown) {
            path.duplicate();
        }
    }
    if seen.len() > SELECTABLE_LIMIT {
        fields.too_many(seen.len(), SELECTABLE_LIMIT);
    }
}
