//! What the webhooks have decided about one write. A write is planned again when its comparisons fail, and these results keep it
//! from sending the same request to the same webhooks again.

use parking_lot::Mutex;
use serde_json::Value;
use trireme_kinds::status::Status;
use trireme_storage::model::Revision;

use crate::admission::PlanError;

/// Shared by all plans of one write.
#[derive(Default)]
pub struct WebhookResults(Mutex<Results>);

#[derive(Default)]
struct Results {
    may_call_webhooks: bool,
    has_called_webhook: bool,
    is_renamed: bool,
    /// The results below are valid for this revision of the stored object, and for this version of the webhooks and policies.
    object_revision: Revision,
    rules_version: u64,
    mutated: Option<Value>,
    validated: Option<Value>,
    refusal: Option<Status>,
}

impl Results {
    fn forget(&mut self) {
        self.mutated = None;
        self.validated = None;
        self.refusal = None;
    }
}

impl WebhookResults {
    /// Must be called before each plan. Forgets the results if the stored object has changed since the previous plan.
    pub fn begin_plan(&self, object_revision: Revision, may_call_webhooks: bool) {
        let mut results = self.0.lock();
        results.may_call_webhooks = may_call_webhooks;
        // A renamed object is new, so its mutations do not depend on what is stored under either name.
        if results.object_revision != object_revision && !results.is_renamed {
            results.forget();
        }
        results.object_revision = object_revision;
    }

    /// Forgets the results if the webhooks or policies have changed since they were recorded.
    pub(super) fn use_rules(&self, version: u64) {
        let mut results = self.0.lock();
        if results.rules_version != version {
            results.forget();
        }
        results.rules_version = version;
    }

    /// Checks that a webhook may be called now, and records the call.
    ///
    /// # Errors
    /// The refusal that a webhook has given in an earlier plan, or [`PlanError::NeedsWebhook`].
    pub(super) fn begin_call(&self) -> Result<(), PlanError> {
        let mut results = self.0.lock();
        if let Some(refusal) = &results.refusal {
            return Err(PlanError::Refused(refusal.clone()));
        }
        if !results.may_call_webhooks {
            return Err(PlanError::NeedsWebhook);
        }
        results.has_called_webhook = true;
        Ok(())
    }

    /// The object after all mutations of an earlier plan.
    pub fn mutated(&self) -> Option<Value> {
        self.0.lock().mutated.clone()
    }

    /// Keeps the object only if that saves a call. Policies alone are simply evaluated again.
    pub fn keep_mutated(&self, object: &Value) {
        let mut results = self.0.lock();
        if results.has_called_webhook {
            results.mutated = Some(object.clone());
        }
    }

    /// Keeps an object that the mutations have renamed, so that the next plan arrives at the same name.
    pub fn keep_renamed(&self, object: &Value) {
        let mut results = self.0.lock();
        results.is_renamed = true;
        results.mutated = Some(object.clone());
    }

    pub(super) fn keep_refusal(&self, refusal: &Status) {
        let mut results = self.0.lock();
        if results.has_called_webhook {
            results.refusal = Some(refusal.clone());
        }
    }

    pub(super) fn has_validated(&self, object: &Value) -> bool {
        self.0.lock().validated.as_ref() == Some(object)
    }

    pub(super) fn keep_validated(&self, object: &Value) {
        let mut results = self.0.lock();
        if results.has_called_webhook {
            results.validated = Some(object.clone());
        }
    }
}
