//! Merges an applied configuration into an object, and removes paths from an object.

use std::{collections::HashMap, mem::take};

use serde_json::Value;

use super::{
    element,
    set::{FieldSet, Fields},
    shape::{Shape, item_element},
};
use crate::{json::Json, types::List};

pub fn merge(shape: Shape, live: &mut Value, applied: &Value) {
    let is_merged = shape.has_parts(live) && !shape.is_leaf(applied);
    match (shape, live) {
        (Shape::Object(parent), Value::Object(entries)) if is_merged => {
            for (name, value) in applied.entries() {
                merge(Shape::of_child(parent, name), entries.entry(name).or_insert(Value::Null), value);
            }
        }
        (Shape::Items(list), Value::Array(items)) if is_merged => *items = merge_items(list, take(items), applied.items()),
        (_, live) => *live = applied.clone(),
    }
}

/// A position in the live list.
enum Slot {
    /// The item is in the configuration, at this position.
    Applied(usize),
    Other(Value),
}

/// Applied items get the order of the configuration. Each other item stays in front of the applied item that followed it, as far as
/// that order allows.
fn merge_items(list: &List, live: Vec<Value>, applied: &[Value]) -> Vec<Value> {
    let positions: HashMap<String, usize> = applied.iter().map(|item| item_element(list, item)).zip(0..).collect();
    let mut bases: Vec<Option<Value>> = vec![None; applied.len()];
    let to_slot = |item| match positions.get(&item_element(list, &item)) {
        Some(&position) => {
            // Several live items with one key are replaced, not merged.
            bases[position] = Some(if bases[position].is_some() { Value::Null } else { item });
            Slot::Applied(position)
        }
        None => Slot::Other(item),
    };
    let slots: Vec<Slot> = live.into_iter().map(to_slot).collect();
    let shared: Vec<usize> = (0..applied.len()).filter(|position| bases[*position].is_some()).collect();
    let mut slots = slots.into_iter().peekable();
    let mut merged = Vec::new();
    for (position, (item, base)) in applied.iter().zip(bases).enumerate() {
        let next_shared = shared.get(shared.partition_point(|shared| *shared < position));
        let is_later = |slot: &Slot| matches!(slot, Slot::Applied(at) if *at > position && Some(at) == next_shared);
        while let Some(slot) = slots.next_if(|slot| !is_later(slot)) {
            match slot {
                Slot::Other(other) => merged.push(other),
                Slot::Applied(at) if at == position || next_shared.is_none() => break,
                Slot::Applied(_) => {}
            }
        }
        let mut base = base.unwrap_or_default();
        merge(Shape::of(&list.item), &mut base, item);
        merged.push(base);
    }
    merged.extend(slots.filter_map(|slot| if let Slot::Other(other) = slot { Some(other) } else { None }));
    merged
}

/// A copy of a value without the members of a set.
pub fn without(shape: Shape, value: &Value, set: &Fields) -> Value {
    let part = |element: String, shape, value: &Value| match set.child(&element) {
        Some(below) if below.is_member() => None,
        Some(below) => Some(without(shape, value, below)),
        None => Some(value.clone()),
    };
    match (shape, value) {
        (Shape::Object(parent), Value::Object(entries)) => entries
            .iter()
            .filter_map(|(name, value)| Some((name, part(element::of_field(name), Shape::of_child(parent, name), value)?)))
            .collect(),
        (Shape::Items(list), Value::Array(items)) => {
            items.iter().filter_map(|item| part(item_element(list, item), Shape::of(&list.item), item)).collect()
        }
        _ => value.clone(),
    }
}
