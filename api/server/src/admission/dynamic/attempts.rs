//! A write is planned again when its comparisons fail. This keeps it from asking the same webhooks the same again.

use parking_lot::Mutex;
use serde_json::Value;
use trireme_kinds::status::Status;
use trireme_storage::model::Revision;

/// Why a plan has failed although the write can go on.
#[derive(Debug, PartialEq, Eq)]
pub enum Interruption {
    /// A webhook must be called. The next plan needs the newest object, and must hold no lock.
    WantsCall,
    /// A mutation has given the new object this name.
    Renamed(String),
}

#[derive(Default)]
pub struct Attempts(Mutex<AdmissionResults>);

#[derive(Default)]
struct AdmissionResults {
    may_call: bool,
    has_called: bool,
    interruption: Option<Interruption>,
    is_renamed: bool,
    /// The revisions of the stored object and of the rules for which the results below hold.
    basis: Revision,
    rules: u64,
    mutated: Option<Value>,
    validated: Option<Value>,
    refusal: Option<Status>,
}

impl AdmissionResults {
    fn forget_results(&mut self) {
        self.mutated = None;
        self.validated = None;
        self.refusal = None;
    }
}

impl Attempts {
    /// Before each plan. `basis` is the revision of the stored object.
    pub fn begin(&self, basis: Revision, may_call: bool) {
        let mut state = self.0.lock();
        state.may_call = may_call;
        // A renamed object is new, so its mutations do not depend on what is stored under either name.
        if std::mem::replace(&mut state.basis, basis) != basis && !state.is_renamed {
            state.forget_results();
        }
    }

    pub fn take_interruption(&self) -> Option<Interruption> {
        self.0.lock().interruption.take()
    }

    /// Ends the plan. No client gets the error.
    pub fn interrupt(&self, interruption: Interruption) -> Status {
        let mut state = self.0.lock();
        state.is_renamed |= matches!(interruption, Interruption::Renamed(_));
        state.interruption = Some(interruption);
        Status::internal("the write must be planned again")
    }

    pub(super) fn use_rules(&self, version: u64) {
        let mut state = self.0.lock();
        if std::mem::replace(&mut state.rules, version) != version {
            state.forget_results();
        }
    }

    pub(super) fn before_call(&self) -> Result<(), Status> {
        let mut state = self.0.lock();
        if let Some(refusal) = &state.refusal {
            return Err(refusal.clone());
        }
        if state.may_call {
            state.has_called = true;
            return Ok(());
        }
        drop(state);
        Err(self.interrupt(Interruption::WantsCall))
    }

    /// The object after all mutations of an earlier plan.
    pub fn mutated(&self) -> Option<Value> {
        self.0.lock().mutated.clone()
    }

    /// Keeps it only if that saves a call, or if its new name must be kept.
    pub fn keep_mutated(&self, object: &Value) {
        let mut state = self.0.lock();
        if state.has_called || state.interruption.is_some() {
            state.mutated = Some(object.clone());
        }
    }

    pub(super) fn keep_refusal(&self, refusal: &Status) {
        let mut state = self.0.lock();
        if state.has_called && state.interruption.is_none() {
            state.refusal = Some(refusal.clone());
        }
    }

    pub(super) fn has_validated(&self, object: &Value) -> bool {
        self.0.lock().validated.as_ref() == Some(object)
    }

    pub(super) fn keep_validated(&self, object: &Value) {
        let mut state = self.0.lock();
        if state.has_called {
            state.validated = Some(object.clone());
        }
    }
}
