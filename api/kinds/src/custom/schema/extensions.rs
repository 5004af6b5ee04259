//! Validates what Kubernetes adds to OpenAPI: unique list items, and embedded resources.

use std::{collections::HashMap, hash::Hash};

use serde_json::Value;
use trireme_primitives::{field::FieldError, names};
use trireme_schema::{json::Json, types::ListSemantics};

use super::{correlation::item_key, model::Schema};
use crate::{
    metadata,
    validation::{Field, Findings},
};

impl Schema {
    /// The entries of an object that have a schema.
    pub(super) fn fields<'a>(&'a self, object: &'a Field<'a>) -> impl Iterator<Item = (&'a str, &'a Self, Field<'a>)> {
        object.value().entries().filter_map(move |(name, value)| match self.property(name) {
            Some(property) => Some((name.as_str(), property, object.at(name).with(value))),
            None => Some((name.as_str(), self.entries.as_deref()?, object.key(name))),
        })
    }

    fn for_each_below(&self, value: &Field, visit: fn(&Self, &Field)) {
        let items = self.items.iter().flat_map(|items| value.each().map(|item| (&**items, item)));
        for (schema, child) in self.fields(value).map(|(_, schema, field)| (schema, field)).chain(items) {
            if child.is_object() || child.is_array() {
                visit(schema, &child);
                schema.for_each_below(&child, visit);
            }
        }
    }

    pub fn validate_embedded(&self, value: &Field) {
        self.for_each_below(value, |schema, value| {
            if schema.is_resource && value.is_object() {
                validate_resource(value);
            }
        });
    }

    /// An object that had duplicates before may keep any.
    pub fn validate_lists(&self, new: &Field, old: Option<&Value>) {
        let Some(errors) = self.list_errors(new) else { return };
        if old.is_some_and(|old| self.list_errors(old).is_some()) {
            return;
        }
        for error in errors {
            new.report(|_| error);
        }
    }

    fn list_errors(&self, object: &Value) -> Option<Vec<FieldError>> {
        let findings = Findings::default();
        self.for_each_below(&findings.root(object), Self::validate_list);
        findings.into_result().err()
    }

    fn validate_list(&self, list: &Field) {
        match &self.list {
            ListSemantics::Atomic => {}
            ListSemantics::Set => {
                for position in second_occurrences(list.items().iter()) {
                    list.index(position).duplicate();
                }
            }
            ListSemantics::Map(names) => {
                if let Some(item) = list.each().find(|item| !item.is_object() && !item.is_null()) {
                    return item.invalid("must be an object for an array of list-type map");
                }
                for item in second_occurrences(list.items().iter().map(|item| item_key(names, item))).map(|at| list.index(at)) {
                    let key = item_key(names, &item).into_iter().map(|(name, value)| (name, value.clone()));
                    item.report(|path| FieldError::duplicate(path, key.collect::<Value>()));
                }
            }
        }
    }
}

fn second_occurrences(keys: impl Iterator<Item = impl Hash + Eq>) -> impl Iterator<Item = usize> {
    let mut counts = HashMap::new();
    keys.enumerate()
        .filter_map(move |(at, key)| (*counts.entry(key).and_modify(|count| *count += 1).or_insert(1) == 2).then_some(at))
}

pub fn is_kind_name(kind: &str) -> Vec<String> {
    let wrong = names::is_dns1035_label(&kind.to_lowercase());
    if wrong.is_empty() { wrong } else { vec![format!("may have mixed case, but should otherwise match: {}", wrong.join(","))] }
}

/// An embedded resource needs no name.
pub fn validate_resource(resource: &Field) {
    for name in ["apiVersion", "kind"] {
        let field = resource.at(name);
        match field.as_str() {
            None => field.missing(""),
            Some("") => field.invalid("must not be empty"),
            Some(_) if name == "kind" => field.syntax(is_kind_name),
            Some(text) if text.matches('/').count() > 1 => field.invalid(format!("unexpected GroupVersion string: {text}")),
            Some(_) => {}
        }
    }
    let metadata = resource.at("metadata");
    metadata.at("generateName").optional_syntax(|prefix| names::is_path_segment_name(&format!("{prefix}a")));
    metadata.at("name").optional_syntax(names::is_path_segment_name);
    metadata.at("namespace").optional_syntax(names::is_dns1123_label);
    metadata::validate_content(&metadata);
}
