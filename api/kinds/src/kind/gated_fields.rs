//! Drops the fields whose feature gates are off. An object that uses such a feature already may go on using it.

use serde_json::Value;
use trireme_schema::{json::Json, types::Type};

use crate::features::FeatureGates;

pub fn drop_disabled(object_type: &Type, new: &mut Value, old: Option<&Value>, gates: &FeatureGates) {
    let mut disabled = Vec::new();
    find_disabled(object_type, new, gates, &mut disabled);
    if disabled.is_empty() {
        return;
    }
    let mut in_use = Vec::new();
    find_disabled(object_type, old.unwrap_or(&Value::Null), gates, &mut in_use);
    disabled.retain(|needed| !in_use.contains(needed));
    object_type.for_each_struct(new, &mut |definition, value| {
        for field in definition.fields.iter().filter(|field| field.gates.is_some_and(|needed| disabled.contains(&needed))) {
            value.remove_at(&field.name);
        }
    });
}

/// Collects the gates that are off although the value has a field of theirs.
fn find_disabled(value_type: &Type, value: &Value, gates: &FeatureGates, found: &mut Vec<&'static str>) {
    match value_type {
        Type::Struct(definition) => {
            for (field, child) in value.entries().filter_map(|(name, child)| Some((definition.field(name)?, child))) {
                let is_off = |needed: &&str| !child.is_null() && !needed.split(',').all(|gate| gates.is_named_on(gate));
                found.extend(field.gates.filter(|needed| !found.contains(needed)).filter(is_off));
                find_disabled(&field.value_type, child, gates, found);
            }
        }
        Type::List(list) => value.items().iter().for_each(|item| find_disabled(&list.item, item, gates, found)),
        Type::Map(map) => value.entries().for_each(|(_, entry)| find_disabled(&map.value, entry, gates, found)),
        Type::Scalar(_) | Type::Any => {}
    }
}
