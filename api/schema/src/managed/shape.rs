//! How a type divides its values into parts that have owners of their own.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{
    element,
    set::{FieldSet, Fields},
};
use crate::{
    json::Json,
    normalize::zero,
    types::{Field, List, ListSemantics, Presence, Type},
};

#[derive(Clone, Copy)]
pub enum Shape<'a> {
    /// Owned and replaced as a whole.
    Atomic,
    /// A struct, a map, or JSON without a type. In the latter, all values other than objects are atomic.
    Object(&'a Type),
    /// A list map or a set.
    Items(&'a List),
}

impl<'a> Shape<'a> {
    pub fn of(value_type: &'a Type) -> Self {
        match value_type {
            Type::List(list) if list.semantics != ListSemantics::Atomic => Self::Items(list),
            Type::Map(map) if !map.is_atomic => Self::Object(value_type),
            Type::Struct(definition) if !definition.is_atomic => Self::Object(value_type),
            Type::Any => Self::Object(value_type),
            _ => Self::Atomic,
        }
    }

    /// The shape of a field or an entry.
    pub fn of_child(parent: &'a Type, name: &str) -> Self {
        let Some(Field { value_type, words, .. }) = parent.field(name) else {
            return Self::of(parent.child(name).unwrap_or(&Type::Any));
        };
        match value_type {
            Type::Any if words.has("RawExtension") || words.has("*RawExtension") => Self::Atomic,
            Type::Struct(definition) if definition.is_atomic && words.has("struct=granular") => Self::Object(value_type),
            _ => Self::of(value_type),
        }
    }

    fn below(self, element: &str) -> Option<Self> {
        match self {
            Self::Atomic => None,
            Self::Object(parent) => Some(Self::of_child(parent, element::field_name(element)?)),
            Self::Items(list) => Some(Self::of(&list.item)),
        }
    }

    /// Whether a value is owned as a whole. Null counts as an empty list or object.
    pub fn is_leaf(self, value: &Value) -> bool {
        !matches!(
            (self, value),
            (Self::Object(_), Value::Object(_) | Value::Null) | (Self::Items(_), Value::Array(_) | Value::Null)
        )
    }

    pub fn has_parts(self, value: &Value) -> bool {
        !self.is_leaf(value) && !value.is_zero()
    }

    /// The paths that a manager owns by applying a value.
    pub fn fields(self, value: &Value) -> Fields {
        let mut set = Fields::new();
        match self {
            Self::Atomic => {}
            Self::Object(parent) => {
                for (name, child) in value.entries() {
                    let shape = Self::of_child(parent, name);
                    let is_empty = child.is_zero() && !child.is_array();
                    if shape.is_leaf(child) || is_empty || parent.field(name).is_none() {
                        set.add_member(element::of_field(name), shape.fields(child));
                    } else {
                        set.add_branch(&element::of_field(name), shape.fields(child));
                    }
                }
            }
            Self::Items(list) => {
                for (element, items) in items_by_element(list, value) {
                    let below = if let [item] = items[..] { Self::of(&list.item).fields(item) } else { Fields::new() };
                    set.add_member(element, below);
                }
            }
        }
        set
    }

    /// Adds the fields of structs that lead to members. Such a field goes away with the last owned path below it.
    pub fn with_parents(self, mut set: Fields) -> Fields {
        for (element, child) in &mut set {
            let (Some(shape), Value::Object(child)) = (self.below(element), child) else { continue };
            *child = shape.with_parents(std::mem::take(child));
            if matches!((self, element::field_name(element)), (Self::Object(parent), Some(name)) if parent.field(name).is_some())
            {
                child.mark_member();
            }
        }
        set
    }

    /// After a schema has made a value atomic, the owner of a part owns the whole.
    pub fn collapse_atomic(self, set: &mut Fields) {
        for (element, child) in set.iter_mut().filter(|(_, child)| !child.is_zero()) {
            match (self.below(element), child) {
                (Some(Self::Object(Type::Any)), _) => {}
                (Some(Self::Atomic), Value::Object(child)) => child.clear(),
                (Some(shape), Value::Object(child)) => shape.collapse_atomic(child),
                _ => {}
            }
        }
    }
}

/// An update can store several items with one key. They are owned together, as a whole.
pub fn items_by_element<'a>(list: &List, value: &'a Value) -> BTreeMap<String, Vec<&'a Value>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for item in value.items() {
        groups.entry(item_element(list, item)).or_default().push(item);
    }
    groups
}

pub fn item_element(list: &List, item: &Value) -> String {
    match &list.semantics {
        ListSemantics::Map(names) => ["k:", &element::go_json(&item_keys(&list.item, names, item).into())].concat(),
        _ => ["v:", &element::go_json(item)].concat(),
    }
}

/// The keys that an item has, or gets by default. In the published schema, a field that is always written defaults to zero.
pub fn item_keys(item_type: &Type, names: &[String], item: &Value) -> Map<String, Value> {
    let default =
        |field: &Field| field.default.clone().or_else(|| (field.presence == Presence::Always).then(|| zero(&field.value_type)));
    let key = |name: &String| item.get(name).cloned().or_else(|| default(item_type.field(name)?));
    names.iter().filter_map(|name| Some((name.clone(), key(name)?))).collect()
}
