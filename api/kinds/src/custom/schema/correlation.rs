//! Finds the old value that belongs to a new one. Transition rules compare the two, and an invalid value is accepted as long as
//! it does not change ("ratcheting", KEP-4008).

use std::collections::HashMap;

use serde_json::Value;
use trireme_schema::{json::Json, types::ListSemantics};

use super::model::Schema;

pub type ItemKey<'a> = Vec<(&'a String, &'a Value)>;

/// The fields that identify an item of a list map. `names` is sorted.
pub fn item_key<'a>(names: &[String], item: &'a Value) -> ItemKey<'a> {
    item.entries().filter(|(name, _)| names.binary_search(name).is_ok()).collect()
}

impl Schema {
    /// Each item of a list with its old value. Only the items of a list map have one. Items with equal keys pair in order.
    pub(super) fn correlated_items<'a>(
        &'a self,
        new: &'a Value,
        old: Option<&'a Value>,
    ) -> impl Iterator<Item = (&'a Value, Option<&'a Value>)> {
        let (names, old) = match (&self.list, old) {
            (ListSemantics::Map(names), Some(old)) => (&names[..], old.items()),
            _ => Default::default(),
        };
        let mut by_key: HashMap<_, Vec<_>> = HashMap::new();
        for item in old.iter().rev() {
            by_key.entry(item_key(names, item)).or_default().push(item);
        }
        new.items().iter().map(move |item| (item, by_key.get_mut(&item_key(names, item)).and_then(Vec::pop)))
    }

    /// The order of a list map does not count. As in Kubernetes, an object with a field outside the schema counts as changed.
    pub(super) fn is_unchanged(&self, new: &Value, old: Option<&Value>) -> bool {
        match (new, old, &self.list, &self.items) {
            (Value::Object(new), Some(Value::Object(old)), ..) => {
                new.len() == old.len()
                    && new.iter().all(|(name, new)| self.child(name).is_some_and(|child| child.is_unchanged(new, old.get(name))))
            }
            (Value::Array(after), Some(Value::Array(before)), ListSemantics::Map(_), Some(items)) => {
                after.len() == before.len() && self.correlated_items(new, old).all(|(new, old)| items.is_unchanged(new, old))
            }
            _ => Some(new) == old,
        }
    }
}
