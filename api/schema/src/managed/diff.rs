//! The paths in which two values differ.

use serde_json::Value;

use super::{
    element,
    set::{FieldSet, Fields},
    shape::{Shape, items_by_element},
};
use crate::json::Json;

#[derive(Default)]
pub struct Diff {
    /// Added or modified.
    pub changed: Fields,
    pub removed: Fields,
}

impl Diff {
    pub fn between(shape: Shape, old: &Value, new: &Value) -> Self {
        let mut diff = Self::default();
        match shape {
            Shape::Atomic => {}
            Shape::Object(parent) => {
                let present = new.entries().map(|(name, value)| (name, old.get(name), Some(value)));
                let gone =
                    old.entries().filter(|(name, _)| new.get(name).is_none()).map(|(name, value)| (name, Some(value), None));
                for (name, old, new) in present.chain(gone).filter(|(_, old, new)| old != new) {
                    diff.add_part(element::of_field(name), Shape::of_child(parent, name), old, new);
                }
            }
            Shape::Items(list) => {
                let mut old_items = items_by_element(list, old);
                for (element, new) in items_by_element(list, new) {
                    let old = old_items.remove(&element).unwrap_or_default();
                    diff.add_items(element, Shape::of(&list.item), &old, &new);
                }
                for (element, old) in old_items {
                    diff.add_items(element, Shape::of(&list.item), &old, &[]);
                }
            }
        }
        diff
    }

    fn add_part(&mut self, element: String, shape: Shape, old: Option<&Value>, new: Option<&Value>) {
        let below = Self::between(shape, old.unwrap_or_default(), new.unwrap_or_default());
        match (old, new) {
            (None, None) => {}
            (None, Some(_)) => self.changed.add_member(element, below.changed),
            (Some(_), None) => self.removed.add_member(element, below.removed),
            (Some(old), Some(new)) => {
                self.removed.add_branch(&element, below.removed);
                let is_whole = shape.is_leaf(old) || shape.is_leaf(new) || old.is_zero() && new.is_zero();
                if is_whole && !is_same(old, new) {
                    self.changed.add_member(element, below.changed);
                } else {
                    self.changed.add_branch(&element, below.changed);
                }
            }
        }
    }

    /// Compares the items that have one key.
    fn add_items(&mut self, element: String, shape: Shape, old: &[&Value], new: &[&Value]) {
        let first_old = old.first().copied();
        let first_new = new.first().copied();
        match (old.len(), new.len()) {
            _ if old == new => {}
            (0 | 1, 0 | 1) => self.add_part(element, shape, first_old, first_new),
            (0 | 1, _) => {
                self.add_part(element.clone(), shape, first_old, None);
                self.changed.add_member(element, Fields::new());
            }
            (_, 0 | 1) => {
                self.add_part(element.clone(), shape, None, first_new);
                self.removed.add_member(element, Fields::new());
            }
            _ => self.changed.add_member(element, Fields::new()),
        }
    }
}

/// Equality in which 1 and 1.0 are the same.
pub fn is_same(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Number(left), Value::Number(right)) if left.is_f64() || right.is_f64() => left.as_f64() == right.as_f64(),
        (Value::Array(left), Value::Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(left, right)| is_same(left, right))
        }
        (Value::Object(left), Value::Object(right)) => {
            left.keys().eq(right.keys()) && left.values().zip(right.values()).all(|(left, right)| is_same(left, right))
        }
        _ => left == right,
    }
}
