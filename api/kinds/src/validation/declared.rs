//! Enforces the rules that start with `!` in the table of types. The newest kinds have almost no others.

use std::collections::HashSet;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::{
    json::Json,
    types::{self, Scalar, Struct, Type},
};

use super::Field;

impl Field<'_> {
    /// Checks a struct of the table, such as `scheduling.k8s.io.v1alpha2.Workload`. Fields that are the same in `old` pass.
    pub fn declared_rules(&self, struct_name: &str, old: Option<&Value>) {
        validate_value(self, &types::named(struct_name).expect("a struct of the table"), old);
    }
}

fn number<T: std::str::FromStr>(field: &types::Field, name: &str) -> Option<T> {
    field.words.get(name)?.parse().ok()
}

fn validate_value(value: &Field, value_type: &Type, old: Option<&Value>) {
    match value_type {
        Type::Struct(definition) => {
            validate_union(value, definition);
            for field in definition.message.iter().map(|wire| &wire.field) {
                let new = value.at(&field.name);
                let old = old.map(|old| old.at(&field.name));
                if old != Some(new.value()) && passes_first_checks(&new, field, old) && !new.is_null() {
                    validate_content(&new, field);
                    validate_value(&new, &field.value_type, old.filter(|old| !old.is_null()));
                }
            }
        }
        Type::List(list) => {
            for item in value.each() {
                validate_value(&item, &list.item, None);
            }
        }
        Type::Scalar(Scalar::Enum(known)) if !known.values.is_empty() => value.one_of(&known.values),
        _ => {}
    }
}

fn validate_union(value: &Field, definition: &Struct) {
    let members = definition.fields.iter().filter(|field| field.words.has("!unionMember")).map(|field| &*field.name);
    let choices = members.clone().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    match members.filter(|name| value.has(name)).collect::<Vec<_>>().as_slice() {
        [] if !choices.is_empty() => value.invalid_value("", format!("must specify one of: {choices}")),
        [] | [_] => {}
        set => value.invalid_value(format!("{{{}}}", set.join(", ")), format!("must specify exactly one of: {choices}")),
    }
}

fn passes_first_checks(value: &Field, field: &types::Field, old: Option<&Value>) -> bool {
    let errors = value.error_count();
    if old.is_some() && field.words.has("!immutable") {
        value.invalid_value(Value::Null, "field is immutable");
    }
    let fits = value.max_items(number(field, "!maxItems").unwrap_or(usize::MAX));
    if field.words.has("!required") && (value.is_null() || !field.is_pointer()) {
        value.require();
    }
    fits && value.error_count() == errors
}

fn validate_content(value: &Field, field: &types::Field) {
    if let Some(minimum) = number(field, "!minimum") {
        value.not_below(minimum, &format!("must be greater than or equal to {minimum}"));
    }
    if let Some(maximum) = number(field, "!maximum") {
        value.not_above(maximum, &format!("must be less than or equal to {maximum}"));
    }
    value.max_bytes(number(field, "!maxBytes").unwrap_or(usize::MAX));
    if let Some(key) = field.words.get("!listMapKey") {
        let mut seen = HashSet::new();
        for item in value.each().filter(|item| !seen.insert(item.at(key).text())) {
            item.duplicate();
        }
    }
    match field.words.get("!format").unwrap_or_default() {
        "k8s-short-name" => value.syntax(names::is_dns1123_label),
        "k8s-long-name" => value.syntax(names::is_dns1123_subdomain),
        "k8s-long-name-caseless" => value.syntax(is_caseless_subdomain),
        "k8s-label-key" => value.syntax(names::is_qualified_name),
        "k8s-path-segment-name" => value.syntax(names::is_path_segment_name),
        "k8s-resource-pool-name" => validate_pool_name(value),
        _ => {}
    }
}

fn is_caseless_subdomain(name: &str) -> Vec<String> {
    let reasons = names::is_dns1123_subdomain(&name.to_ascii_lowercase());
    reasons
        .iter()
        .map(|why| why.replace("a lowercase", "an").replace("lower case ", "").replace("'example", "'Example"))
        .collect()
}

fn validate_pool_name(name: &Field) {
    name.max_bytes(253);
    for (position, segment) in name.text().split('/').enumerate() {
        if segment.is_empty() {
            name.invalid(format!("segment {position}: must not be empty"));
        } else {
            for why in names::is_dns1123_subdomain(segment).iter() {
                name.invalid_value(segment, format!("segment {position}: {why}"));
            }
        }
    }
}
