//! The conditions in statuses.

use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_schema::json::Json;

use crate::{kinds::Object, names::CONTROLLER};

/// The CRDs allow 32,768.
const MESSAGE_LIMIT_CHARACTERS: usize = 2000;

/// Why a condition is not as it should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub reason: &'static str,
    pub message: String,
}

pub fn fault(reason: &'static str, message: impl Into<String>) -> Fault {
    Fault { reason, message: message.into() }
}

/// A new list of conditions. One whose status stays keeps its time.
pub struct Conditions<'a> {
    old: &'a [Value],
    generation: i64,
    now: Timestamp,
    new: Vec<Value>,
}

impl<'a> Conditions<'a> {
    /// `old_status` is the part of the object's status that has the old ones.
    pub fn new(object: &dyn Object, old_status: &'a Value, now: Timestamp) -> Self {
        Conditions {
            old: old_status["conditions"].items(),
            generation: object.meta().generation.unwrap_or_default(),
            now,
            new: Vec::new(),
        }
    }

    pub fn set(&mut self, type_: &str, is_true: bool, reason: &str, message: &str) {
        let status = if is_true { "True" } else { "False" };
        let old = self.old.iter().find(|old| old["type"] == type_ && old["status"] == status);
        let time = old.map_or_else(|| json!(format!("{:.0}", self.now)), |old| old["lastTransitionTime"].clone());
        let message: String = message.chars().take(MESSAGE_LIMIT_CHARACTERS).collect();
        self.new.push(json!({
            "type": type_, "status": status, "reason": reason, "message": message, "observedGeneration": self.generation,
            "lastTransitionTime": time,
        }));
    }

    /// True, with its type as the reason, unless there is a fault.
    pub fn unless(&mut self, type_: &str, fault: Option<&Fault>) {
        match fault {
            None => self.set(type_, true, type_, ""),
            Some(Fault { reason, message }) => self.set(type_, false, reason, message),
        }
    }

    /// Exists only while there is a fault.
    pub fn while_there_is(&mut self, type_: &str, fault: Option<&Fault>) {
        if let Some(Fault { reason, message }) = fault {
            self.set(type_, true, reason, message);
        }
    }

    /// Conditions of other programs have a domain in their type, and stay.
    pub fn finish(mut self) -> Vec<Value> {
        self.new.extend(self.old.iter().filter(|old| old["type"].text().contains('/')).cloned());
        self.new
    }
}

/// The entries of a route's `parents` or a policy's `ancestors`, with `own` in old_status of this controller's entries. The order
/// stays, so that two controllers do not keep changing it back and forth.
pub fn with_own_entries(current: &[Value], own: Vec<Value>) -> Vec<Value> {
    let mut own = own.into_iter();
    let mut entries = Vec::new();
    for entry in current {
        if entry["controllerName"] != CONTROLLER {
            entries.push(entry.clone());
        } else if let Some(replacement) = own.next() {
            entries.push(replacement);
        }
    }
    entries.extend(own);
    entries
}

/// This controller's entry for a parent or an ancestor, or null.
pub fn own_entry<'a>(entries: &'a Value, field: &str, reference: &Value) -> &'a Value {
    let found = entries.items().iter().find(|entry| entry["controllerName"] == CONTROLLER && entry[field] == *reference);
    found.unwrap_or(&Value::Null)
}
