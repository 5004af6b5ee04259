//! Server-side apply: merges a configuration, removes what its manager no longer wants, and finds conflicts.

use std::collections::BTreeMap;

use serde_json::Value;
use trireme_primitives::field_paths::shortened;

use super::{
    check::{TypeMismatches, check},
    conflict::Conflicts,
    diff::is_same,
    element::SHOWN_LIMIT_BYTES,
    entry::{APPLY, Entries, Entry, Identity, MANAGED_FIELDS},
    last_applied,
    manager::{Diffs, FieldManager, NEVER_OWNED},
    merge::{merge, without},
    set::{FieldSet, Fields, remove_trees},
};
use crate::{
    json::{Json, time_text},
    normalize::zero,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnConflict {
    Refuse,
    Force,
}

#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    #[error("invalid object type: {0}")]
    WrongKind(String),
    #[error("metadata.managedFields must be nil")]
    HasManagedFields,
    /// The configuration does not fit the type.
    #[error("failed to create typed patch object ({object}): {errors}")]
    Mismatch { object: String, errors: TypeMismatches },
    #[error("{}", .0.message)]
    Conflicts(Conflicts),
}

impl FieldManager<'_> {
    /// The object after an apply, with its `managedFields`. It still has to be normalized and to get its defaults.
    ///
    /// The configuration is merged into the live object, and the fields that this manager applied earlier but has left out are
    /// removed unless another manager owns them. A change to another manager's field is a conflict, or with `OnConflict::Force`
    /// takes the field from that manager. If the object does not change, this manager's entry keeps its time.
    pub fn apply(&self, live: Option<&Value>, configuration: &Value, on_conflict: OnConflict) -> Result<Value, ApplyError> {
        self.check_configuration(configuration)?;
        let mut live = live.cloned().unwrap_or_else(|| zero(self.object_type));
        let mut entries = Entries::from_stored(live.remove_at(MANAGED_FIELDS).unwrap_or_default());
        if entries.0.is_empty() {
            Self { name: "before-first-apply", ..*self }.record(&zero(self.object_type), &live, &mut entries);
        }
        self.adapt_to_schema(&mut entries);
        let identity = Identity { manager: self.name, operation: APPLY, api_version: "", subresource: self.subresource };
        let previous = entries.take(identity);

        let shape = self.shape_in(self.api_version);
        let mut wanted = shape.fields(configuration);
        remove_trees(&mut wanted, self.reset_fields);
        let mut own = Entry::new(identity, self.api_version, wanted);
        let mut object = live.clone();
        merge(shape, &mut object, configuration);
        if let Some(previous) = previous.as_ref().filter(|previous| may_release_fields(previous, &own)) {
            object = self.without_released(&object, previous, entries.0.iter().chain([&own]));
        }

        let diffs = self.diffs(&live, &object, &entries);
        if on_conflict == OnConflict::Refuse {
            self.check_conflicts(&live, &entries, &diffs)?;
        }
        diffs.disown(&mut entries);
        own.change_fields(|fields| fields.subtract(&NEVER_OWNED));
        let time = if is_same(&live, &object) { previous.as_ref().map_or("", Entry::time) } else { &time_text(self.now) };
        entries.0.push(own.with_time(time));
        entries.store(&mut object);
        if self.name == last_applied::MANAGER {
            last_applied::refresh(&mut object, configuration);
        }
        Ok(object)
    }

    /// How errors name a configuration: `default/web; apps/v1, Kind=Deployment`.
    pub fn describe(configuration: &Value) -> String {
        let [namespace, name] = ["metadata.namespace", "metadata.name"].map(|path| shown_text(configuration, path));
        format!("{namespace}/{name}; {}", describe_kind(configuration))
    }

    fn check_configuration(&self, configuration: &Value) -> Result<(), ApplyError> {
        if configuration["apiVersion"] != self.api_version || configuration["kind"] != self.kind {
            return Err(ApplyError::WrongKind(describe_kind(configuration)));
        }
        if configuration.at(MANAGED_FIELDS).is_array() {
            return Err(ApplyError::HasManagedFields);
        }
        check(self.object_type, configuration)
            .map_err(|errors| ApplyError::Mismatch { object: Self::describe(configuration), errors })
    }

    fn check_conflicts(&self, live: &Value, entries: &Entries, diffs: &Diffs) -> Result<(), ApplyError> {
        let mut contested: Vec<(Identity, Fields)> =
            entries.0.iter().map(|entry| (entry.identity(), entry.fields().intersection(&diffs.of(entry).changed))).collect();
        if self.name == last_applied::MANAGER
            && contested.iter().any(|(_, fields)| !fields.is_empty())
            && let Some(inherited) = last_applied::unchanged_fields(self.object_type, self.api_version, live)
        {
            for (_, fields) in contested.iter_mut() {
                fields.subtract(&inherited);
            }
        }
        contested.retain(|(_, fields)| !fields.is_empty());
        if contested.is_empty() { Ok(()) } else { Err(ApplyError::Conflicts(Conflicts::new(&contested))) }
    }

    /// Removes the paths of the previous apply that nobody owns now. Paths cannot be converted between versions, but objects can. So
    /// this removes all previous paths from a copy, lets the owners in each version restore theirs, and sees what is still missing.
    fn without_released<'e>(&self, merged: &Value, previous: &Entry, owners: impl Iterator<Item = &'e Entry>) -> Value {
        let home = previous.api_version();
        // The version of the previous apply comes first.
        let mut owned: BTreeMap<(bool, &str), Fields> = BTreeMap::new();
        for owner in owners {
            owned.entry((owner.api_version() != home, owner.api_version())).or_default().unite(owner.fields().clone());
        }
        let missing = |version: &str, whole: &Value, (rest, rest_version): &(Value, &str)| {
            let shape = self.shape_in(version);
            let mut missing = shape.with_parents(shape.fields(whole));
            missing.subtract(&shape.with_parents(shape.fields(&self.converted(rest, rest_version, version))));
            missing
        };
        let home_shape = self.shape_in(home);
        let at_home = self.converted(merged, self.api_version, home);
        let candidates = home_shape.with_parents(previous.fields().clone());
        let mut rest = (without(home_shape, &at_home, &candidates), home);
        for ((_, version), owned) in owned {
            let shape = self.shape_in(version);
            let whole = self.converted(merged, self.api_version, version);
            let mut unowned = missing(version, &whole, &rest);
            unowned.subtract(&shape.with_parents(owned));
            rest = (without(shape, &whole, &unowned), version);
        }
        let released = missing(home, &at_home, &rest).intersection(&candidates);
        self.converted(&without(home_shape, &at_home, &released), home, self.api_version).into_owned()
    }
}

fn may_release_fields(previous: &Entry, current: &Entry) -> bool {
    previous.api_version() != current.api_version() || previous.fields().intersection(current.fields()) != *previous.fields()
}

fn describe_kind(configuration: &Value) -> String {
    let [api_version, kind] = ["apiVersion", "kind"].map(|path| shown_text(configuration, path));
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    format!("{group}/{version}, Kind={kind}")
}

fn shown_text<'a>(configuration: &'a Value, path: &str) -> &'a str {
    shortened(configuration.at(path).text(), SHOWN_LIMIT_BYTES)
}
