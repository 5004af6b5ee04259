//! What a value is: the one description of types from which decoding, protobuf, patches, server-side apply and OpenAPI follow.

mod model;
mod table;

use std::{ops::Deref, sync::LazyLock};

use serde_json::Value;

pub use self::model::{Enum, Field, List, ListSemantics, MapType, Presence, Scalar, Struct, StructRef, Type, WireField, Words};
use self::table::Table;

static TABLE: LazyLock<Table> = LazyLock::new(|| Table::parse(include_str!("../../data/types.txt")));

impl Deref for StructRef {
    type Target = Struct;

    fn deref(&self) -> &Struct {
        match self {
            Self::BuiltIn(index) => &TABLE.structs[*index],
            Self::Custom(custom) => custom,
        }
    }
}

/// A built-in struct: `core.v1.PodSpec`, `meta.v1.ObjectMeta`.
pub fn named(name: &str) -> Option<Type> {
    TABLE.by_name.get(name).map(|index| Type::Struct(StructRef::BuiltIn(*index)))
}

/// The type of a built-in kind. Options and `Status` are part of every group.
pub fn of_kind(api_version: &str, kind: &str) -> Option<Type> {
    named(&struct_name(api_version, kind)).or_else(|| named(&format!("meta.v1.{kind}")))
}

/// The names, verbs and subresources of a kind that has a resource, as `key=value` words.
pub fn resource_facts(api_version: &str, kind: &str) -> Option<Words> {
    TABLE.resources.get(&struct_name(api_version, kind)).copied()
}

fn struct_name(api_version: &str, kind: &str) -> String {
    let (group, version) = api_version.split_once('/').unwrap_or(("core", api_version));
    format!("{group}.{version}.{kind}")
}

impl Type {
    /// The field of a struct.
    pub fn field(&self, name: &str) -> Option<&Field> {
        match self {
            Self::Struct(definition) => definition.field(name),
            _ => None,
        }
    }

    /// The type of a struct's field, or of any entry of a map.
    pub fn child(&self, name: &str) -> Option<&Self> {
        match self {
            Self::Map(map) => Some(&map.value),
            _ => self.field(name).map(|field| &field.value_type),
        }
    }

    /// Calls `visit` for every struct in a value, the outer ones first. Skips values that do not fit their type.
    pub fn for_each_struct(&self, value: &mut Value, visit: &mut dyn FnMut(&StructRef, &mut Value)) {
        match (self, value) {
            (Self::Struct(definition), value @ Value::Object(_)) => {
                visit(definition, value);
                for (name, child) in value.as_object_mut().into_iter().flatten() {
                    if (child.is_object() || child.is_array())
                        && let Some(field) = definition.field(name)
                    {
                        field.value_type.for_each_struct(child, visit);
                    }
                }
            }
            (Self::List(list), Value::Array(items)) => {
                for item in items.iter_mut() {
                    list.item.for_each_struct(item, visit);
                }
            }
            (Self::Map(map), Value::Object(entries)) => {
                for entry in entries.values_mut() {
                    map.value.for_each_struct(entry, visit);
                }
            }
            _ => {}
        }
    }
}
