//! Drops the fields whose feature gates are off. An object that uses such a feature already may go on using it.

use serde_json::Value;
use trireme_schema::{json::Json, types::Type};

use crate::features::FeatureGates;

pub fn drop_disabled(object_type: &Type, new: &mut Value, old: Option<&Value>, gates: &FeatureGates) {
    let mut disabled = disabled_gates(object_type, new, gates);
    if disabled.is_empty() {
        return;
    }
    let in_use = disabled_gates(object_type, old.unwrap_or(&Value::Null), gates);
    disabled.retain(|needed| !in_use.contains(needed));
    object_type.for_each_struct(new, &mut |definition, value| {
        for field in definition.fields.iter().filter(|field| field.gates.is_some_and(|needed| disabled.contains(&needed))) {
            value.remove_at(&field.name);
        }
    });
}

/// The gates that are off although the object has a field of theirs. A field may need several, which have commas between them.
pub fn disabled_gates(object_type: &Type, object: &Value, gates: &FeatureGates) -> Vec<&'static str> {
    let mut found = Vec::new();
    find_disabled(object_type, object, gates, &mut found);
    found
}

fn find_disabled(value_type: &Type, value: &Value, gates: &FeatureGates, found: &mut Vec<&'static str>) {
    match value_type {
        Type::Struct(definition) => {
            for (field, child) in value.entries().filter_map(|(name, child)| Some((definition.field(name)?, child))) {
                let is_off = |needed: &&str| !child.is_null() && !needed.split(',').all(|gate| gates.is_named_on(gate));
                found.extend(field.gates.filter(|needed| !found.contains(needed)).filter(is_off));
                find_disabled(&field.value_type, child, gates, found);
            }
        }
        Type::List(list) => {
            for item in value.items().iter() {
                find_disabled(&list.item, item, gates, found);
            }
        }
        Type::Map(map) => {
            for (_, entry) in value.entries() {
                find_disabled(&map.value, entry, gates, found);
            }
        }
        Type::Scalar(_) | Type::Any => {}
    }
}
