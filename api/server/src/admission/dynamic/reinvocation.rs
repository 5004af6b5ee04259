//! Mutations run in up to two rounds. In the second, one runs again if it asks for that, and the object has changed since.

use std::collections::HashSet;

use serde_json::Value;

/// The state of both kinds of mutation in one request.
#[derive(Default)]
pub struct Reinvocation {
    pub(super) policies: Rounds,
    pub(super) webhooks: Rounds,
}

impl Reinvocation {
    /// Starts the second round, if the first has changed anything.
    pub fn begin_second_round(&mut self) -> bool {
        let is_needed = !self.webhooks.is_second && (self.policies.has_changed || self.webhooks.has_changed);
        self.policies.is_second = true;
        self.webhooks.is_second = true;
        is_needed
    }
}

#[derive(Default)]
pub struct Rounds {
    is_second: bool,
    has_changed: bool,
    /// Those that ask for a second call, and have seen the object as it is.
    up_to_date: HashSet<String>,
    due: HashSet<String>,
    /// The object at the end of the last round, if anything is up to date.
    last_output: Option<Value>,
}

impl Rounds {
    pub fn number(&self) -> u8 {
        self.is_second.into()
    }

    pub fn begin(&mut self, object: &Value) {
        if self.last_output.take().is_some_and(|last| last != *object) {
            self.due.extend(self.up_to_date.drain());
        }
    }

    pub fn is_due(&self, key: &str) -> bool {
        !self.is_second || self.due.contains(key)
    }

    pub fn on_change(&mut self) {
        self.has_changed = true;
        self.due.extend(self.up_to_date.drain());
    }

    /// After [`Rounds::on_change`] for its own change.
    pub fn ask_for_second_call(&mut self, key: String) {
        self.up_to_date.insert(key);
    }

    pub fn end(&mut self, object: &Value) {
        self.last_output = (!self.up_to_date.is_empty()).then(|| object.clone());
    }
}
