//! Validates one `openAPIV3Schema`, in stages. The defaults and the CEL rules are only checked in a structural schema.

use serde_json::Value;
use trireme_schema::json::Json;

use super::{
    defaults,
    keywords::{self, UNSUPPORTED, all_schemas, alternatives},
    rules::{self, Costs},
    structural,
};
use crate::{
    custom::schema::{EMBEDDED, IMPLICIT_FIELDS, LIST_TYPE, PRESERVE_UNKNOWN, RULES, Schema},
    validation::Field,
};

/// The names of the keywords in Go. Others could tie the status to the rest of the object.
const ALLOWED_WITH_STATUS: &str = "Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength \
    MinLength Pattern MaxItems MinItems UniqueItems MultipleOf Required Items Properties ExternalDocs Example \
    XPreserveUnknownFields XValidations";

/// What follows from the way to a schema.
#[derive(Clone, Copy, Default)]
struct SchemaPosition<'a> {
    is_root: bool,
    /// Whether this is in the `apiVersion`, `kind` or `metadata` of a resource.
    is_implicit: bool,
    /// Why there may be no default.
    forbids_default: Option<&'a str>,
    /// The outermost list whose items have no old values.
    uncorrelated: Option<&'a Field<'a>>,
    /// How many values of this schema an object can have, if the schemas around it say so.
    cardinality: Option<u64>,
}

/// `versions` are those with this schema.
pub fn validate(root: &Field, versions: &[Value]) {
    let errors_before = root.error_count();
    if versions.iter().any(|version| version.has("subresources.status")) {
        validate_root_with_status(root);
    }
    if root["nullable"].flag() {
        root.at("nullable").forbidden("nullable cannot be true at the root");
    }
    let compiled = Schema::of_resource(root);
    let is_supported = all_schemas(root).all(is_supported);
    let is_sound =
        is_supported && root.passes(|| structural::validate(root)) && root.passes(|| defaults::validate(root, &compiled));
    let mut costs = is_sound.then(Costs::default);
    walk(root, Some(&compiled), SchemaPosition { is_root: true, cardinality: Some(1), ..SchemaPosition::default() }, &mut costs);
    // Each of the other unsupported keywords has an error of its own.
    if !is_supported && root.error_count() == errors_before {
        root.invalid_value("", "OpenAPIV3Schema 'schema' is not supported");
    }
    if let Some(costs) = costs {
        costs.validate_total(root);
    }
}

fn is_supported(schema: &Value) -> bool {
    let has_unsupported = schema.entries().any(|(keyword, _)| keyword == "$schema" || UNSUPPORTED.contains(&keyword.as_str()));
    !has_unsupported && !schema["items"].is_array() && schema[PRESERVE_UNKNOWN] != false
}

fn validate_root_with_status(root: &Field) {
    let context = "at the root of the schema if the status subresource is enabled";
    if root.has("type") && root["type"] != "object" {
        root.at("type").invalid(format!("only \"object\" is allowed as the type {context}"));
    } else if let Some((keyword, _)) = root.entries().find(|(keyword, _)| !is_allowed_with_status(keyword)) {
        root.invalid_value(keyword.as_str(), format!("only [{ALLOWED_WITH_STATUS}] fields are allowed {context}"));
    }
}

fn is_allowed_with_status(keyword: &str) -> bool {
    [PRESERVE_UNKNOWN, RULES].contains(&keyword) || ALLOWED_WITH_STATUS.split(' ').any(|name| name.eq_ignore_ascii_case(keyword))
}

/// Returns whether the keywords here and below are valid. Without `costs`, rules are not compiled.
fn walk(source: &Field, compiled: Option<&Schema>, position: SchemaPosition, costs: &mut Option<Costs>) -> bool {
    if !source.is_object() {
        return true;
    }
    let is_valid = source.passes(|| {
        if let Some(why) = position.forbids_default
            && source.has("default")
        {
            source.at("default").forbidden(format!("must not be set {why}"));
        }
        if position.is_implicit && source[EMBEDDED].flag() {
            source.at(EMBEDDED).forbidden("must not be used inside of resource meta");
        }
        keywords::validate(source);
        for rule in source.at(RULES).each() {
            rules::validate_texts(&rule, compiled);
        }
    }) & walk_children(source, compiled, position, costs);
    if let (true, Some(compiled), Some(costs)) = (is_valid && source.has(RULES), compiled, costs) {
        costs.compile(&source.at(RULES), compiled, position.cardinality, position.uncorrelated);
    }
    is_valid
}

fn walk_children(source: &Field, compiled: Option<&Schema>, position: SchemaPosition, costs: &mut Option<Costs>) -> bool {
    let count = match source["type"].text() {
        "array" => source["maxItems"].as_u64(),
        "object" if source.has("additionalProperties") => source["maxProperties"].as_u64(),
        _ => Some(1),
    };
    let cardinality = position.cardinality.zip(count).map(|(outer, count)| outer.saturating_mul(count));
    let below = SchemaPosition { is_root: false, cardinality, ..position };

    let why = position.is_implicit.then_some("inside additionalProperties applying to object metadata");
    let entries = compiled.and_then(|schema| schema.entries.as_deref());
    let mut is_valid = walk(&source.at("additionalProperties"), entries, SchemaPosition { forbids_default: why, ..below }, costs);
    for (name, property) in source.at("properties").each_entry() {
        let is_implicit =
            position.is_implicit || (position.is_root || source[EMBEDDED].flag()) && IMPLICIT_FIELDS.contains(&name);
        let why = (position.is_root && is_implicit).then(|| format!("in top-level {name}"));
        let below = SchemaPosition { is_implicit, forbids_default: why.as_deref().or(position.forbids_default), ..below };
        is_valid &= walk(&property, compiled.and_then(|schema| schema.property(name)), below, costs);
    }
    for alternative in alternatives(source) {
        is_valid &= walk(&alternative, None, below, costs);
    }
    let uncorrelated = position.uncorrelated.or((source[LIST_TYPE] != "map").then_some(source));
    is_valid
        & walk(
            &source.at("items"),
            compiled.and_then(|schema| schema.items.as_deref()),
            SchemaPosition { uncorrelated, ..below },
            costs,
        )
}
