//! A schema is structural if it declares each field and its type outside of `allOf`, `anyOf`, `oneOf` and `not` (KEP-2335).

use serde_json::{Value, json};
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;

use super::keywords::{alternatives, expect};
use crate::{
    custom::schema::{EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE_UNKNOWN, RULES},
    validation::Field,
};

/// What an alternative may not have, by the word in the message.
const NOT_IN_ALTERNATIVES: [(&str, &[&str]); 3] = [
    ("empty", &["type", "title", "description", LIST_KEYS, RULES]),
    ("undefined", &["additionalProperties", "default", LIST_TYPE, MAP_TYPE]),
    ("false", &["nullable", PRESERVE_UNKNOWN, EMBEDDED, INT_OR_STRING]),
];

pub fn validate(root: &Field) {
    if let Some(others) = root.given("additionalProperties") {
        others.forbidden("must not be used at the root");
    }
    if root.has("type") && root["type"] != "object" {
        root.at("type").invalid("must be object at the root");
    }
    if !root[EMBEDDED].flag() {
        validate_implicit_fields(root);
    }
    let metadata = root.at("properties").key("metadata");
    if !has_only(&metadata, &["type", "default", "properties"]) || !has_only(&metadata["properties"], &["name", "generateName"]) {
        metadata.forbidden("must not specify anything other than name and generateName, but metadata is implicitly specified");
    }
    validate_declaration(root, "at the root");
    // Kubernetes checks this only for the alternatives of the root.
    for alternative in alternatives(root) {
        validate_declared(&alternative, root);
    }
}

fn has_only(object: &Value, names: &[&str]) -> bool {
    object.entries().all(|(name, _)| names.contains(&name.as_str()))
}

fn validate_implicit_fields(resource: &Field) {
    for (name, expected) in [("apiVersion", "string"), ("kind", "string"), ("metadata", "object")] {
        let property = resource.at("properties").key(name);
        if !property.is_null() && property["type"] != expected {
            property.at("type").invalid_value(property["type"].text(), format!("must be {expected}"));
        }
    }
}

fn validate_embedded(schema: &Field) {
    expect(&schema.at("type"), "object", "x-kubernetes-embedded-resource is true");
    if let Some(others) = schema.given("additionalProperties") {
        others.forbidden(format!("must not be used if {EMBEDDED} is set"));
    }
    if !schema.has(PRESERVE_UNKNOWN) && !schema.has("properties") {
        schema.at("properties").missing(format!("must not be empty if {EMBEDDED} is true without {PRESERVE_UNKNOWN}"));
    }
    validate_implicit_fields(schema);
}

/// Everything that an alternative mentions must be declared outside of it.
fn validate_declared(alternative: &Field, declared: &Field) {
    if declared.is_null() {
        return declared.report(|path| FieldError::required(path, format!("because it is defined in {}", alternative.path())));
    }
    for inner in alternatives(alternative) {
        validate_declared(&inner, declared);
    }
    for items in alternative.given("items").iter() {
        validate_declared(items, &declared.at("items"));
    }
    for (name, property) in alternative.at("properties").each_entry() {
        validate_declared(&property, &declared.at("properties").key(name));
    }
}

fn validate_declaration(schema: &Field, context: &str) {
    match schema.given("items") {
        Some(items) => validate_declaration(&items, "for specified array items"),
        None if schema["type"] == "array" => schema.at("items").missing("must be specified"),
        None => {}
    }
    let entries = schema.given("additionalProperties").filter(|entries| entries.is_object());
    for field in schema.at("properties").each_entry().map(|(_, property)| property).chain(entries) {
        validate_declaration(&field, "for specified object fields");
    }
    for keyword in [PRESERVE_UNKNOWN, EMBEDDED].into_iter().filter(|keyword| schema[keyword].flag() && schema.has(INT_OR_STRING))
    {
        schema.at(keyword).invalid(format!("must be false if {INT_OR_STRING} is true"));
    }
    if schema[EMBEDDED].flag() {
        validate_embedded(schema);
    } else if !["type", INT_OR_STRING, PRESERVE_UNKNOWN].iter().any(|keyword| schema.has(keyword)) {
        schema.at("type").missing(format!("must not be empty {context}"));
    }
    // These are the two ways to say "integer or string" in plain OpenAPI.
    let is_int_or_string = |list: &&Value| list.is_array() && **list == json!([{ "type": "integer" }, { "type": "string" }]);
    let exempt = [&schema["anyOf"], &schema["allOf"][0]["anyOf"]].into_iter().filter(is_int_or_string);
    validate_restrictions(schema, &exempt.flat_map(Json::items).collect::<Vec<_>>());
}

fn validate_restrictions(schema: &Field, exempt: &[&Value]) {
    for alternative in alternatives(schema).filter(|found| !exempt.iter().any(|known| std::ptr::eq(*known, found.value()))) {
        validate_alternative(&alternative, exempt);
    }
    if let Some(pattern) = schema.given("pattern")
        && let Err(why) = trireme_cel::check_pattern(pattern.text())
    {
        pattern.invalid(format!("must be a valid regular expression, but isn't: {why}"));
    }
}

fn validate_alternative(schema: &Field, exempt: &[&Value]) {
    validate_restrictions(schema, exempt);
    for items in schema.given("items").iter() {
        validate_alternative(items, &[]);
    }
    for (name, property) in schema.at("properties").each_entry() {
        validate_alternative(&property, &[]);
        if name == "metadata" {
            property.forbidden("must not be specified in a nested context");
        }
    }
    for (keyword, _) in schema.entries().filter(|(keyword, value)| *keyword != "additionalProperties" || **value != false) {
        if let Some((word, _)) = NOT_IN_ALTERNATIVES.iter().find(|(_, keywords)| keywords.contains(&keyword.as_str())) {
            schema.at(keyword).forbidden(format!("must be {word} to be structural"));
        }
    }
}
