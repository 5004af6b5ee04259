//! Records the owners of fields for a create, an update or a patch. The writer takes every field that it changes.

use std::{borrow::Cow, collections::BTreeMap, sync::LazyLock};

use jiff::Timestamp;
use serde_json::Value;

use super::{
    diff::Diff,
    entry::{Entries, Entry, Identity, MANAGED_FIELDS, UPDATE},
    set::{FieldSet, Fields, remove_trees},
    shape::Shape,
};
use crate::{
    json::{Json, time_text},
    normalize::zero,
    types::{StructRef, Type},
};

/// Paths that never have an owner. Other paths below `metadata` can have one.
pub static NEVER_OWNED: LazyLock<Fields> = LazyLock::new(|| {
    let in_metadata = [
        "name",
        "namespace",
        "uid",
        "resourceVersion",
        "generation",
        "creationTimestamp",
        "selfLink",
        "clusterName",
        "managedFields",
    ];
    let mut set = Fields::of_paths(&["apiVersion", "kind"]);
    set.add_member("f:metadata".to_owned(), Fields::of_paths(&in_metadata));
    set
});

/// The other API versions of a kind. An entry names fields as they are in the version that its manager used.
pub trait OtherVersions {
    /// `None` if the version does not exist. Its entries are dropped.
    fn object_type(&self, api_version: &str) -> Option<&Type>;
    /// Converts between two versions that exist. The object can be incomplete, and gets no defaults.
    fn translate(&self, object: &Value, from: &str, to: &str) -> Value;
}

/// The writer of one request. All objects are in the version of the request, and normalized.
#[derive(Clone, Copy)]
pub struct FieldManager<'a> {
    pub name: &'a str,
    /// Empty for the main resource.
    pub subresource: &'a str,
    pub api_version: &'a str,
    pub kind: &'a str,
    pub object_type: &'a Type,
    /// Paths that this writer cannot own because the server resets them, such as `status` in a write to the main resource.
    pub reset_fields: &'a [&'a str],
    pub versions: &'a dyn OtherVersions,
    pub now: Timestamp,
}

/// One change, in each version that has an entry.
pub struct Diffs {
    requested: Diff,
    others: BTreeMap<String, Diff>,
}

impl Diffs {
    pub fn of(&self, entry: &Entry) -> &Diff {
        self.others.get(entry.api_version()).unwrap_or(&self.requested)
    }

    /// Takes the changed and the removed paths from their owners.
    pub fn disown(&self, entries: &mut Entries) {
        for entry in &mut entries.0 {
            let diff = self.of(entry);
            entry.change_fields(|fields| {
                fields.subtract(&diff.changed);
                fields.subtract(&diff.removed);
            });
        }
    }
}

impl FieldManager<'_> {
    /// Sets the `managedFields` of `new`, which has its defaults. There is no live object in a create.
    pub fn update(&self, live: Option<&Value>, new: &mut Value) {
        let sent = new.remove_at(MANAGED_FIELDS).unwrap_or_default();
        let mut entries = self.starting_entries(live.unwrap_or_default().at(MANAGED_FIELDS), sent);
        match live {
            // An object without entries is not tracked until the next apply.
            Some(_) if entries.0.is_empty() => return,
            Some(live) => self.record(live, new, &mut entries),
            None => self.record(&zero(self.object_type), new, &mut entries),
        }
        entries.store(new);
    }

    /// A client can replace the entries, or clear them with one empty entry, but not through a subresource.
    fn starting_entries(&self, stored: &Value, sent: Value) -> Entries {
        if sent == *stored {
            return Entries::from_stored(sent);
        }
        if self.subresource.is_empty() {
            if matches!(sent.items(), [entry] if entry.is_zero()) {
                return Entries::default();
            }
            if let Some(mut entries) = Entries::from_client(&sent) {
                self.collapse_atomic(&mut entries);
                return entries;
            }
        }
        Entries::from_stored(stored.clone())
    }

    pub(super) fn record(&self, old: &Value, new: &Value, entries: &mut Entries) {
        self.adapt_to_schema(entries);
        let identity =
            Identity { manager: self.name, operation: UPDATE, api_version: self.api_version, subresource: self.subresource };
        let mut own = entries.take(identity).unwrap_or_else(|| Entry::new(identity, self.api_version, Fields::new()));
        let diffs = self.diffs(old, new, entries);
        diffs.disown(entries);
        let Diff { mut changed, removed } = diffs.requested;
        changed.subtract(&NEVER_OWNED);
        if !changed.is_empty() {
            own = own.with_time(&time_text(self.now));
        }
        own.change_fields(|fields| {
            fields.subtract(&removed);
            fields.unite(changed);
        });
        entries.0.push(own);
        entries.limit_updates();
    }

    /// Only the schemas of custom kinds change.
    pub(super) fn adapt_to_schema(&self, entries: &mut Entries) {
        entries.0.retain(|entry| self.type_in(entry.api_version()).is_some());
        if !matches!(self.object_type, Type::Struct(StructRef::BuiltIn(_))) {
            self.collapse_atomic(entries);
        }
    }

    fn collapse_atomic(&self, entries: &mut Entries) {
        for entry in &mut entries.0 {
            let shape = self.shape_in(entry.api_version());
            entry.change_fields(|fields| shape.collapse_atomic(fields));
        }
    }

    pub(super) fn diffs(&self, old: &Value, new: &Value, entries: &Entries) -> Diffs {
        let diff_in = |version: &str| {
            let [old, new] = [old, new].map(|object| self.converted(object, self.api_version, version));
            let mut diff = Diff::between(self.shape_in(version), &old, &new);
            remove_trees(&mut diff.changed, self.reset_fields);
            remove_trees(&mut diff.removed, self.reset_fields);
            diff
        };
        let mut others = BTreeMap::new();
        for version in entries.0.iter().map(Entry::api_version).filter(|version| *version != self.api_version) {
            others.entry(version.to_owned()).or_insert_with(|| diff_in(version));
        }
        Diffs { requested: diff_in(self.api_version), others }
    }

    fn type_in(&self, version: &str) -> Option<&Type> {
        if version == self.api_version { Some(self.object_type) } else { self.versions.object_type(version) }
    }

    pub(super) fn shape_in(&self, version: &str) -> Shape<'_> {
        self.type_in(version).map_or(Shape::Atomic, Shape::Object)
    }

    pub(super) fn converted<'v>(&self, object: &'v Value, from: &str, to: &str) -> Cow<'v, Value> {
        if from == to { Cow::Borrowed(object) } else { Cow::Owned(self.versions.translate(object, from, to)) }
    }
}
