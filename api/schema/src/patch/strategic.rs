//! Strategic merge patch (`k8s.io/apimachinery/pkg/util/strategicpatch`): a merge patch that also merges lists, whose items it
//! identifies by a key from the schema.
//!
//! Directives inside a patch: `$patch: replace|delete|merge` in a map or as an item of a list, `$retainKeys` in a map,
//! `$setElementOrder/<list>` and `$deleteFromPrimitiveList/<list>` beside a list.

use std::collections::{HashMap, HashSet, hash_map::Entry};

use serde_json::{Map, Value};

use super::PatchError;
use crate::{
    json::Json,
    types::{Type, Words},
};

const DIRECTIVE: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const DELETE_FROM_LIST: &str = "$deleteFromPrimitiveList/";
const ELEMENT_ORDER: &str = "$setElementOrder/";

/// How often a patch may merge lists or maps into the same item. Each time may cost as much as the item is large.
const REPEATS_LIMIT: usize = 8;

type Result<T> = std::result::Result<T, PatchError>;

/// Applies a strategic merge patch to an object with this schema. Fields that the schema does not have are merged as in a JSON
/// merge patch, which replaces lists.
pub fn strategic_merge_patch(object_type: &Type, current: &Value, patch: &Value) -> Result<Value> {
    let (Some(current), Some(patch)) = (current.as_object(), patch.as_object()) else {
        return Err(decode_error("error decoding patch: a strategic merge patch must be a JSON object"));
    };
    merge_maps(current.clone(), patch.clone(), Some(FieldSchema::of(object_type))).map(Value::Object)
}

/// The type of a value, and the patch rules of the field that has it.
#[derive(Clone, Copy)]
struct FieldSchema<'a> {
    value_type: &'a Type,
    words: Words,
}

impl<'a> FieldSchema<'a> {
    fn of(value_type: &'a Type) -> Self {
        Self { value_type, words: Words::default() }
    }

    fn items(self) -> Option<Self> {
        match self.value_type {
            Type::List(list) => Some(Self::of(&list.item)),
            _ => None,
        }
    }

    fn merges(self) -> bool {
        self.words.list("patch").any(|strategy| strategy == "merge")
    }

    fn replaces(self) -> bool {
        self.words.list("patch").any(|strategy| strategy == "replace")
    }

    fn merge_key(self) -> Option<&'a str> {
        self.words.get("mergekey")
    }
}

fn decode_error(message: impl Into<String>) -> PatchError {
    PatchError::Decode(message.into())
}

fn field<'a>(schema: Option<FieldSchema<'a>>, name: &str) -> Option<FieldSchema<'a>> {
    let holder = schema?.value_type;
    let words = holder.field(name).map(|field| field.words).unwrap_or_default();
    Some(FieldSchema { value_type: holder.child(name)?, words })
}

fn merge_maps(
    mut original: Map<String, Value>,
    mut patch: Map<String, Value>,
    schema: Option<FieldSchema<'_>>,
) -> Result<Map<String, Value>> {
    match patch.remove(DIRECTIVE) {
        None => {}
        Some(Value::String(directive)) => match directive.as_str() {
            "merge" => {}
            "replace" => return without_directives(patch),
            "delete" => return Ok(Map::new()),
            other => return Err(decode_error(format!("unknown patch type: {other}"))),
        },
        Some(other) => return Err(decode_error(format!("unknown patch type: {other}"))),
    }
    retain_keys(&mut original, &mut patch)?;
    merge_ordered_lists(&mut original, &mut patch, schema)?;
    for (key, value) in patch {
        if let Some(list) = key.strip_prefix(DELETE_FROM_LIST) {
            if let Some(Value::Array(items)) = original.get_mut(list) {
                remove_listed(items, expect_list(&value, &key)?);
            }
            continue;
        }
        if value.is_null() {
            original.remove(&key);
            continue;
        }
        let merged = match original.remove(&key) {
            None => without_directives_in(value)?,
            Some(before) => merge_values(before, value, field(schema, &key), &key)?,
        };
        original.insert(key, merged);
    }
    Ok(original)
}

fn merge_values(original: Value, patch: Value, schema: Option<FieldSchema<'_>>, key: &str) -> Result<Value> {
    match (original, patch) {
        (Value::Object(original), Value::Object(patch)) => {
            if schema.is_some_and(FieldSchema::replaces) {
                return without_directives(patch).map(Value::Object);
            }
            merge_maps(original, patch, schema).map(Value::Object)
        }
        (Value::Array(original), Value::Array(patch)) => match schema {
            Some(schema) if schema.merges() => {
                let order = Positions::of(&patch, schema.merge_key());
                let before = Positions::of(&original, schema.merge_key());
                Ok(Value::Array(ordered(merge_lists(original, patch, schema, key)?, &order, &before)))
            }
            _ => without_directives_in(Value::Array(patch)),
        },
        (_, patch) => without_directives_in(patch),
    }
}

/// Removes all keys of the original that are not in the `$retainKeys` of the patch, such as the old member of a union.
fn retain_keys(original: &mut Map<String, Value>, patch: &mut Map<String, Value>) -> Result<()> {
    let Some(retained) = patch.remove(RETAIN_KEYS) else { return Ok(()) };
    let retained: HashSet<&str> = expect_list(&retained, RETAIN_KEYS)?.iter().filter_map(Value::as_str).collect();
    let mut set = patch.iter().filter(|(key, value)| !key.starts_with('$') && !value.is_null());
    if let Some((key, _)) = set.find(|(key, _)| !retained.contains(key.as_str())) {
        return Err(decode_error(format!("{RETAIN_KEYS} directive: the patch sets \"{key}\", which it does not retain")));
    }
    original.retain(|key, _| retained.contains(key.as_str()));
    Ok(())
}

fn expect_list<'a>(value: &'a Value, key: &str) -> Result<&'a [Value]> {
    value.as_array().map(Vec::as_slice).ok_or_else(|| decode_error(format!("the value of {key} must be a list, not {value}")))
}

/// Removes from a list all scalars that are in `removed`.
fn remove_listed(items: &mut Vec<Value>, removed: &[Value]) {
    let removed: HashSet<&Value> = removed.iter().collect();
    items.retain(|item| !removed.contains(item));
}

/// Merges all lists for which the patch has a `$setElementOrder`, and removes them from the patch.
fn merge_ordered_lists(
    original: &mut Map<String, Value>,
    patch: &mut Map<String, Value>,
    schema: Option<FieldSchema<'_>>,
) -> Result<()> {
    let keys: Vec<String> = patch.keys().filter(|key| key.starts_with(ELEMENT_ORDER)).cloned().collect();
    for key in keys {
        let Some(order) = patch.remove(&key) else { continue };
        let order = expect_list(&order, &key)?;
        let name = &key[ELEMENT_ORDER.len()..];
        let deleted = patch.remove(&format!("{DELETE_FROM_LIST}{name}"));
        let schema = field(schema, name);
        let merge_key = schema.and_then(FieldSchema::merge_key);
        let before = match original.remove(name) {
            Some(Value::Array(list)) => list,
            _ => Vec::new(),
        };
        let patched = match patch.remove(name) {
            Some(Value::Array(list)) => list,
            Some(Value::Null) => continue,
            Some(other) => return Err(decode_error(format!("the value of {name} must be a list, not {other}"))),
            None => Vec::new(),
        };
        let wanted = Positions::of(order, merge_key);
        let had = Positions::of(&before, merge_key);
        check_order(&patched, order, &wanted, name)?;
        let mut merged = match schema {
            Some(schema) if schema.merges() => merge_lists(before, patched, schema, name)?,
            _ if patched.is_empty() => before,
            _ => expect_plain_list(patched)?,
        };
        if let Some(deleted) = deleted {
            remove_listed(&mut merged, expect_list(&deleted, name)?);
        }
        original.insert(name.to_owned(), Value::Array(ordered(merged, &wanted, &had)));
    }
    Ok(())
}

/// Checks that all items of the patched list are in its `$setElementOrder`.
fn check_order(patched: &[Value], order: &[Value], wanted: &Positions<'_>, name: &str) -> Result<()> {
    let set = patched.iter().filter(|item| item.get(DIRECTIVE).is_none());
    for item in set {
        if wanted.find(item).is_none() {
            let order = Value::from(order.to_vec());
            let list = Value::from(patched.to_vec());
            return Err(decode_error(format!(
                "The order in patch list:\n{list}\n doesn't match {ELEMENT_ORDER}{name} list:\n{order}\n"
            )));
        }
    }
    Ok(())
}

fn expect_plain_list(list: Vec<Value>) -> Result<Vec<Value>> {
    match without_directives_in(Value::Array(list))? {
        Value::Array(list) => Ok(list),
        _ => Ok(Vec::new()),
    }
}

/// The positions of the items in a list, by their identity: the value of the merge key, or the item itself if it is a scalar.
/// Lists can have a hundred thousand items, so a search in one list for each item of another would take too long.
struct Positions<'a> {
    merge_key: Option<&'a str>,
    by_identity: HashMap<Value, usize>,
}

impl<'a> Positions<'a> {
    fn of(list: &[Value], merge_key: Option<&'a str>) -> Self {
        let mut positions = Self { merge_key, by_identity: HashMap::with_capacity(list.len()) };
        for (at, item) in list.iter().enumerate() {
            if let Some(identity) = positions.identity(item).cloned() {
                positions.by_identity.entry(identity).or_insert(at);
            }
        }
        positions
    }

    /// The identity of an item; `None` for an item without the merge key, which is different from all others.
    fn identity<'b>(&self, item: &'b Value) -> Option<&'b Value> {
        match self.merge_key {
            Some(key) => item.get(key),
            None => Some(item),
        }
    }

    fn find(&self, item: &Value) -> Option<usize> {
        self.by_identity.get(self.identity(item)?).copied()
    }
}

/// Merges the items of a patch into a list. Without a merge key, the list is a set of scalars. With one, the `$patch` directives
/// apply first, and each remaining item is merged into the item with the same key or is appended. The caller sorts the result.
fn merge_lists(mut original: Vec<Value>, patch: Vec<Value>, schema: FieldSchema<'_>, name: &str) -> Result<Vec<Value>> {
    let Some(merge_key) = schema.merge_key() else {
        let mut present: HashSet<Value> = original.iter().cloned().collect();
        for item in patch {
            if item.is_object() || item.is_array() {
                return Err(decode_error(format!("cannot merge lists without merge key for {name}")));
            }
            if present.insert(item.clone()) {
                original.push(item);
            }
        }
        return Ok(original);
    };
    let (special, plain): (Vec<Value>, Vec<Value>) = patch.into_iter().partition(|item| item.get(DIRECTIVE).is_some());
    let mut deleted = HashSet::new();
    for item in &special {
        match item.get(DIRECTIVE).and_then(Value::as_str) {
            Some("delete") => {
                deleted.insert(required_key(item, merge_key)?);
            }
            // Items with the same key stay apart, such as the two `InternalIP` addresses of a Node.
            Some("replace") => return expect_plain_list(plain),
            Some("merge") => return Err(decode_error("merging lists cannot yet be specified in the patch")),
            _ => return Err(decode_error(format!("unknown patch type: {}", item[DIRECTIVE]))),
        }
    }
    original.retain(|existing| existing.get(merge_key).is_none_or(|key| !deleted.contains(key)));
    let mut positions = Positions::of(&original, Some(merge_key)).by_identity;
    let mut repeats: HashMap<usize, usize> = HashMap::new();
    for item in plain {
        match positions.entry(required_key(&item, merge_key)?.clone()) {
            Entry::Occupied(at) => {
                let count = repeats.entry(*at.get()).or_default();
                *count += usize::from(item.entries().any(|(_, value)| value.is_array() || value.is_object()));
                if *count > REPEATS_LIMIT {
                    return Err(decode_error(format!("the patch names the same item of {name} more than {REPEATS_LIMIT} times")));
                }
                let existing = &mut original[*at.get()];
                *existing = merge_values(std::mem::take(existing), item, schema.items(), name)?;
            }
            Entry::Vacant(free) => {
                free.insert(original.len());
                original.push(without_directives_in(item)?);
            }
        }
    }
    Ok(original)
}

fn required_key<'a>(item: &'a Value, merge_key: &str) -> Result<&'a Value> {
    item.get(merge_key).ok_or_else(|| decode_error(format!("map: {item} does not contain declared merge key: {merge_key}")))
}

/// Sorts a merged list. Items in the patch have the order of the patch. The others keep their old order, and each comes before
/// the first patched item that it preceded.
fn ordered(merged: Vec<Value>, patch_order: &Positions<'_>, server_order: &Positions<'_>) -> Vec<Value> {
    struct Item {
        value: Value,
        in_patch: Option<usize>,
        on_server: Option<usize>,
    }
    let items =
        merged.into_iter().map(|value| Item { in_patch: patch_order.find(&value), on_server: server_order.find(&value), value });
    let (mut patched, mut others): (Vec<Item>, Vec<Item>) = items.partition(|item| item.in_patch.is_some());
    patched.sort_by_key(|item| item.in_patch);
    others.sort_by_key(|item| item.on_server.unwrap_or(usize::MAX));
    let mut list = Vec::with_capacity(patched.len() + others.len());
    let mut others = others.into_iter().peekable();
    for item in patched {
        let preceded_it = |other: &Item| matches!((other.on_server, item.on_server), (Some(other), Some(item)) if other < item);
        while let Some(other) = others.next_if(preceded_it) {
            list.push(other.value);
        }
        list.push(item.value);
    }
    list.extend(others.map(|other| other.value));
    list
}

/// The value of a patch for a field that did not exist: without directives and nulls.
fn without_directives_in(value: Value) -> Result<Value> {
    match value {
        Value::Object(map) => without_directives(map).map(Value::Object),
        Value::Array(list) => {
            let kept = list.into_iter().filter(|item| item.get(DIRECTIVE).is_none());
            kept.map(without_directives_in).collect::<Result<Vec<Value>>>().map(Value::Array)
        }
        scalar => Ok(scalar),
    }
}

fn without_directives(map: Map<String, Value>) -> Result<Map<String, Value>> {
    let is_directive =
        |key: &str| key == DIRECTIVE || key == RETAIN_KEYS || key.starts_with(DELETE_FROM_LIST) || key.starts_with(ELEMENT_ORDER);
    if let Some(directive) = map.get(DIRECTIVE).and_then(Value::as_str)
        && !["merge", "replace", "delete"].contains(&directive)
    {
        return Err(decode_error(format!("unknown patch type: {directive}")));
    }
    let kept = map.into_iter().filter(|(key, value)| !is_directive(key) && !value.is_null());
    kept.map(|(key, value)| Ok((key, without_directives_in(value)?))).collect()
}

#[cfg(test)]
#[path = "strategic_tests.rs"]
mod tests;
