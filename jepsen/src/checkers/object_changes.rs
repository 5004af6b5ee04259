//! Finds the changes of Kubernetes objects in the changes of the store.

use serde_json::Value;

use crate::{
    history::Record,
    watch::history::{Event, EventKind},
};

/// One change of one object.
pub struct Change<'a> {
    pub event: &'a Event,
    pub name: &'a str,
    /// `None`: it was deleted.
    pub object: Option<Value>,
}

impl Change<'_> {
    pub fn revision(&self) -> u64 {
        self.event.revision()
    }

    /// The object before the change.
    pub fn previous(&self) -> Option<Value> {
        serde_json::from_str(&self.event.previous.as_ref()?.value).ok()
    }
}

/// The changes of one resource (`core/pods`) in the namespace of the round, in order.
pub fn changes<'a>(records: &'a [Record], resource: &str) -> Vec<Change<'a>> {
    let prefix = records.iter().find_map(|record| match record {
        Record::Round { prefix, .. } => Some(format!("/registry/{resource}/{prefix}")),
        _ => None,
    });
    prefix.map_or_else(Vec::new, |prefix| changes_below(records, &prefix))
}

/// The changes of the objects whose keys begin with `prefix`, in order.
pub fn changes_below<'a>(records: &'a [Record], prefix: &str) -> Vec<Change<'a>> {
    let changes = records.iter().filter_map(|record| {
        let Record::Change(event) = record else { return None };
        let name = event.key.strip_prefix(prefix)?;
        let object = if event.kind == EventKind::Put { serde_json::from_str(&event.now.value).ok() } else { None };
        Some(Change { event, name, object })
    });
    changes.collect()
}

/// Null if the pod or node has none of this type.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
    conditions.find(|condition| condition["type"] == kind).unwrap_or(&Value::Null)
}

pub fn is_ready(object: &Value) -> bool {
    condition(object, "Ready")["status"] == "True"
}

/// Why the cluster stops the pod; empty if it does not say.
pub fn disruption(pod: &Value) -> &str {
    condition(pod, "DisruptionTarget")["reason"].as_str().unwrap_or_default()
}

#[cfg(test)]
pub mod samples {
    use serde_json::{Value, json};

    use crate::{
        history::Record,
        watch::history::{Event, EventKind, KeyState},
    };

    pub fn round() -> Record {
        Record::Round { number: 1, began_us: 0, prefix: "round-1/".into() }
    }

    fn state(revision: u64, value: String, version: u64) -> KeyState {
        KeyState { value, create_revision: revision, mod_revision: revision, version, lease: 0 }
    }

    /// A change of an object from `previous` to `now`.
    pub fn change(resource: &str, name: &str, revision: u64, now: Option<Value>, previous: Option<Value>) -> Record {
        change_of_key(&format!("/registry/{resource}/round-1/{name}"), revision, now, previous)
    }

    pub fn change_of_key(key: &str, revision: u64, now: Option<Value>, previous: Option<Value>) -> Record {
        let text = |value: &Option<Value>| value.as_ref().map_or_else(String::new, Value::to_string);
        let version = if previous.is_some() { 2 } else { 1 };
        Record::Change(Event {
            kind: if now.is_some() { EventKind::Put } else { EventKind::Delete },
            key: key.to_owned(),
            now: state(revision, text(&now), version),
            previous: previous.as_ref().map(|_| state(revision - 1, text(&previous), 1)),
        })
    }

    pub fn config_map(value: &str) -> Value {
        json!({ "data": { "value": value } })
    }
}
