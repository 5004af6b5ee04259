//! The entries of `metadata.managedFields`: their identity, order and number.

use std::{collections::HashMap, mem::take};

use serde_json::{Map, Value};

use super::set::{self, FieldSet, Fields, NO_FIELDS};
use crate::json::Json;

pub const MANAGED_FIELDS: &str = "metadata.managedFields";
pub const APPLY: &str = "Apply";
pub const UPDATE: &str = "Update";
const UPDATE_ENTRIES_LIMIT: usize = 10;

/// An object has one entry for each identity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity<'a> {
    pub manager: &'a str,
    pub operation: &'a str,
    /// Empty for an applier, which stays the same in all versions.
    pub api_version: &'a str,
    pub subresource: &'a str,
}

pub struct Entry(Value);

impl Entry {
    pub fn new(identity: Identity, api_version: &str, fields: Fields) -> Self {
        let Identity { manager, operation, subresource, .. } = identity;
        let names = ["apiVersion", "fieldsType", "manager", "operation", "subresource"];
        let mut entry = Map::new();
        for (name, text) in names.into_iter().zip([api_version, "FieldsV1", manager, operation, subresource]) {
            if !text.is_empty() {
                entry.insert(name.to_owned(), text.into());
            }
        }
        entry.insert("fieldsV1".to_owned(), fields.into());
        Self(entry.into())
    }

    pub fn identity(&self) -> Identity<'_> {
        let operation = self.0["operation"].text();
        let api_version = if operation == APPLY { "" } else { self.api_version() };
        Identity { manager: self.0["manager"].text(), operation, api_version, subresource: self.0["subresource"].text() }
    }

    pub fn api_version(&self) -> &str {
        self.0["apiVersion"].text()
    }

    /// Empty if there is none. Normalized times sort as text.
    pub fn time(&self) -> &str {
        self.0["time"].text()
    }

    pub fn with_time(mut self, time: &str) -> Self {
        if !time.is_empty() {
            self.0.set("time", time);
        }
        self
    }

    pub fn fields(&self) -> &Fields {
        self.0["fieldsV1"].as_object().unwrap_or(&NO_FIELDS)
    }

    pub fn change_fields(&mut self, change: impl FnOnce(&mut Fields)) {
        if let Some(Value::Object(fields)) = self.0.get_mut("fieldsV1") {
            change(fields);
        }
    }

    fn absorb(&mut self, mut other: Self) {
        other.change_fields(|theirs| self.change_fields(|ours| ours.unite(take(theirs))));
    }
}

#[derive(Default)]
pub struct Entries(pub Vec<Entry>);

impl Entries {
    /// A list that this server has written.
    pub fn from_stored(list: Value) -> Self {
        let Value::Array(entries) = list else { return Self::default() };
        Self::distinct(entries.into_iter().map(Entry).collect())
    }

    /// A list that a client has written, unless it is empty or malformed.
    pub fn from_client(list: &Value) -> Option<Self> {
        let entries: Vec<Entry> = list.items().iter().map(checked_entry).collect::<Option<_>>()?;
        if entries.is_empty() { None } else { Some(Self::distinct(entries)) }
    }

    /// The last entry of an identity counts.
    fn distinct(mut entries: Vec<Entry>) -> Self {
        entries.reverse();
        entries.sort_by(|left, right| left.identity().cmp(&right.identity()));
        entries.dedup_by(|left, right| left.identity() == right.identity());
        Self(entries)
    }

    pub fn take(&mut self, identity: Identity) -> Option<Entry> {
        self.0.iter().position(|entry| entry.identity() == identity).map(|position| self.0.remove(position))
    }

    /// Writes the entries that own something to an object.
    pub fn store(mut self, object: &mut Value) {
        fn order(entry: &Entry) -> [&str; 5] {
            let Identity { manager, operation, subresource, .. } = entry.identity();
            [operation, entry.time(), manager, entry.api_version(), subresource]
        }
        self.0.retain(|entry| !entry.fields().is_empty());
        self.0.sort_by(|left, right| order(left).cmp(&order(right)));
        if self.0.is_empty() {
            object.remove_at(MANAGED_FIELDS);
        } else {
            object.set(MANAGED_FIELDS, Value::from_iter(self.0.into_iter().map(|entry| entry.0)));
        }
    }

    /// Merges the oldest updates of each version into one entry, until few enough are left.
    pub fn limit_updates(&mut self) {
        fn ancient(api_version: &str) -> Identity<'_> {
            Identity { manager: "ancient-changes", operation: UPDATE, api_version, subresource: "" }
        }
        if self.0.len() <= UPDATE_ENTRIES_LIMIT {
            return;
        }
        self.0.retain(|entry| !entry.fields().is_empty());
        let mut updates: Vec<Entry> = self.0.extract_if(.., |entry| entry.identity().operation == UPDATE).collect();
        let mut excess = updates.len().saturating_sub(UPDATE_ENTRIES_LIMIT);
        updates.sort_by(|left, right| (left.time(), left.identity()).cmp(&(right.time(), right.identity())));
        updates.sort_by_key(|entry| entry.identity() != ancient(entry.api_version()));
        let mut oldest: HashMap<String, Entry> = HashMap::new();
        for entry in updates {
            let version = entry.api_version().to_owned();
            if excess == 0 {
                self.0.push(entry);
            } else if let Some(older) = oldest.remove(&version) {
                let mut merged = Entry::new(ancient(&version), &version, Fields::new()).with_time(entry.time());
                merged.absorb(older);
                merged.absorb(entry);
                oldest.insert(version, merged);
                excess -= 1;
            } else {
                oldest.insert(version, entry);
            }
        }
        self.0.extend(oldest.into_values());
    }
}

/// The entry with its fields in canonical form, or `None` if it is malformed.
fn checked_entry(value: &Value) -> Option<Entry> {
    let mut entry = Entry(value.clone());
    entry.0.set("fieldsV1", set::canonical(&value["fieldsV1"]).ok()?);
    let is_known = [APPLY, UPDATE].contains(&entry.identity().operation) && value["fieldsType"] == "FieldsV1";
    (is_known && !entry.api_version().is_empty()).then_some(entry)
}

/// Undoes a write that changes only the times of entries. That happens when defaults or admission undo the client's change.
pub fn restore_times_if_unchanged(old: &Value, new: &mut Value) {
    fn is_equal_except(left: &Value, right: &Value, ignored: &[&str]) -> bool {
        let counts = |(name, _): &(&String, &Value)| !ignored.contains(&name.as_str());
        left.entries().filter(counts).eq(right.entries().filter(counts))
    }
    let before = old.at(MANAGED_FIELDS).items();
    let after = new.at(MANAGED_FIELDS).items();
    if before.len() == after.len()
        && before.iter().zip(after).any(|(before, after)| before["time"] != after["time"])
        && is_equal_except(old, new, &["metadata"])
        && is_equal_except(&old["metadata"], &new["metadata"], &["managedFields", "resourceVersion"])
        && before.iter().zip(after).all(|(before, after)| is_equal_except(before, after, &["time"]))
    {
        new.copy_from(old, MANAGED_FIELDS);
    }
}
