//! Carries the ownership of the replica count between an object and its `Scale`.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{
    entry::{Entries, Entry, MANAGED_FIELDS},
    set::{FieldSet, Fields},
};
use crate::json::Json;

const SCALE_VERSION: &str = "autoscaling/v1";
const SCALE_REPLICAS: &str = "spec.replicas";

/// Gives the path of the replica count, such as `spec.replicas`, in an API version of the scaled kind.
pub struct ReplicaPaths<F>(pub F);

impl<'a, F: Fn(&str) -> Option<&'a str>> ReplicaPaths<F> {
    /// Gives a `Scale` an entry for each owner of the replica count.
    pub fn copy_owners_to_scale(&self, object: &Value, scale: &mut Value) {
        let entries = entries_of(object);
        let owners = entries.0.iter().filter(|entry| owns(entry, &self.replicas_in(entry.api_version())));
        let in_scale = |entry: &Entry| {
            Entry::new(entry.identity(), SCALE_VERSION, Fields::of_paths(&[SCALE_REPLICAS])).with_time(entry.time())
        };
        Entries(owners.map(in_scale).collect()).store(scale);
    }

    /// Makes the owners in a changed `Scale` the owners of the replica count. As in Kubernetes, new entries have no time, and an
    /// updater always gets a new entry, because its identity in the `Scale` has another version.
    pub fn copy_owners_from_scale(&self, scale: &Value, object: &mut Value) {
        let in_scale = entries_of(scale);
        let mut entries = entries_of(object);
        let mut added: BTreeMap<_, _> = in_scale.0.iter().map(|entry| (entry.identity(), entry)).collect();
        let stays: Vec<bool> = entries.0.iter().map(|entry| added.remove(&entry.identity()).is_some()).collect();
        let version = object["apiVersion"].text();
        let scale_replicas = Fields::of_paths(&[SCALE_REPLICAS]);
        let added = added.into_values().filter(|entry| owns(entry, &scale_replicas));
        let added: Vec<Entry> = added.map(|entry| Entry::new(entry.identity(), version, self.replicas_in(version))).collect();
        for (entry, _) in entries.0.iter_mut().zip(stays).filter(|(_, stays)| !stays) {
            let replicas = self.replicas_in(entry.api_version());
            entry.change_fields(|fields| fields.subtract(&replicas));
        }
        entries.0.splice(..0, added);
        entries.store(object);
    }

    fn replicas_in(&self, api_version: &str) -> Fields {
        Fields::of_paths(self.0(api_version).as_slice())
    }
}

fn entries_of(object: &Value) -> Entries {
    Entries::from_stored(object.at(MANAGED_FIELDS).clone())
}

fn owns(entry: &Entry, field: &Fields) -> bool {
    !entry.fields().intersection(field).is_empty()
}
