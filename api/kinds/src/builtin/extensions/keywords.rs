//! The keywords that a schema may have wherever it is, and the rules for the types of lists and maps.

use std::collections::HashSet;

use serde_json::Value;
use trireme_schema::json::Json;

use crate::{
    custom::schema::{LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE_UNKNOWN, TYPES},
    validation::Field,
};

pub const UNSUPPORTED: [&str; 6] = ["id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref"];
const JUNCTORS: [&str; 3] = ["allOf", "oneOf", "anyOf"];

/// A schema and all those in it.
pub fn all_schemas(root: &Value) -> impl Iterator<Item = &Value> {
    let mut pending = vec![root];
    std::iter::from_fn(move || {
        let schema = pending.pop()?;
        pending.extend(["items", "additionalProperties", "not"].iter().filter_map(|keyword| schema.get(keyword)));
        pending.extend(JUNCTORS.iter().flat_map(|keyword| schema[keyword].items()));
        pending.extend(schema["properties"].entries().map(|(_, property)| property));
        Some(schema)
    })
}

/// The schemas in `not`, `allOf`, `oneOf` and `anyOf`.
pub fn alternatives<'a>(schema: &Field<'a>) -> impl Iterator<Item = Field<'a>> {
    schema
        .given("not")
        .into_iter()
        .chain(JUNCTORS.into_iter().filter_map(|keyword| schema.given(keyword)).flat_map(|list| list.each()))
}

/// Reports a keyword that does not have the value that another one needs.
pub fn expect(keyword: &Field, expected: &str, condition: &str) {
    match keyword.as_str() {
        None => keyword.missing(format!("must be {expected} if {condition}")),
        Some(found) if found != expected => keyword.invalid(format!("must be {expected} if {condition}")),
        Some(_) => {}
    }
}

pub fn validate(schema: &Field) {
    schema.at("type").optional_one_of(&TYPES);
    for keyword in UNSUPPORTED.into_iter().filter(|keyword| schema.get(keyword).is_some()) {
        schema.at(keyword).forbidden(format!("{keyword} is not supported"));
    }
    let is_map_and_struct = schema.get("additionalProperties").is_some_and(|others| others != true) && schema.has("properties");
    let forbidden = [
        ("type", schema["type"] == "null", "type cannot be set to null, use nullable as an alternative"),
        ("items", schema["items"].is_array(), "items must be a schema object and not an array"),
        (
            "uniqueItems",
            schema["uniqueItems"].flag(),
            "uniqueItems cannot be set to true since the runtime complexity becomes quadratic",
        ),
        ("additionalProperties", is_map_and_struct, "additionalProperties and properties are mutual exclusive"),
    ];
    for (keyword, _, why) in forbidden.into_iter().filter(|(_, applies, _)| *applies) {
        schema.at(keyword).forbidden(why);
    }
    if schema[PRESERVE_UNKNOWN] == false {
        schema.at(PRESERVE_UNKNOWN).invalid("must be true or undefined");
    }
    if let Some(map_type) = schema.given(MAP_TYPE) {
        expect(&schema.at("type"), "object", "x-kubernetes-map-type is specified");
        map_type.one_of(&["atomic", "granular"]);
    }
    if schema.has(LIST_KEYS) {
        expect(&schema.at(LIST_TYPE), "map", "x-kubernetes-list-map-keys is non-empty");
    }
    if let Some(list_type) = schema.given(LIST_TYPE) {
        expect(&schema.at("type"), "array", "x-kubernetes-list-type is specified");
        match list_type.text() {
            "set" => validate_set_items(&schema.at("items")),
            "map" => validate_list_map(&schema.at(LIST_KEYS), &schema.at("items")),
            _ => return list_type.one_of(&["atomic", "set", "map"]),
        }
        if let Some(nullable) = schema.at("items").given("nullable") {
            nullable.forbidden(format!("cannot be nullable when {LIST_TYPE} is {}", list_type.text()));
        }
    }
}

fn validate_set_items(items: &Field) {
    let keyword = match items["type"].text() {
        "array" if items.has(LIST_TYPE) => LIST_TYPE,
        "object" => MAP_TYPE,
        _ => return,
    };
    if items[keyword] != "atomic" {
        items.at(keyword).with(&items[LIST_TYPE]).invalid("must be atomic as item of a list with x-kubernetes-list-type=set");
    }
}

fn validate_list_map(keys: &Field, items: &Field) {
    let because = "x-kubernetes-list-type is map";
    if keys.is_null() {
        keys.missing(format!("must not be empty if {because}"));
    }
    match (items.value(), items["type"].text()) {
        (Value::Null, _) => return items.missing(format!("must have a schema if {because}")),
        (Value::Array(_), _) => return items.invalid(format!("must only have a single schema if {because}")),
        (_, "object") => {}
        (_, other) => return items.at("type").invalid_value(other, format!("must be object if parent array's {because}")),
    }
    let required = items["required"].texts().collect::<HashSet<_>>();
    let mut seen = HashSet::new();
    for name in keys.texts() {
        let key = items.at("properties").key(name);
        let is_key = "this property is in x-kubernetes-list-map-keys";
        if key.is_null() {
            keys.invalid("entries must all be names of item properties");
        } else if !required.contains(name) && !key.has("default") {
            key.at("default").missing(format!("{is_key}, so it must have a default or be a required property"));
        }
        if matches!(key["type"].text(), "array" | "object") {
            key.at("type").invalid_value("object", format!("must be a scalar type if parent array's {because}"));
        }
        if key["nullable"].flag() {
            key.at("nullable").forbidden(format!("{is_key}, so it cannot be nullable"));
        }
        if !seen.insert(name) {
            keys.invalid("must not contain duplicate entries");
        }
    }
}
