//! How the planning of a write can end without a plan.

use trireme_kinds::status::Status;

/// Why admission has produced no plan. `Write::run` handles all three cases, and a client only ever sees a refusal.
#[derive(Debug)]
pub enum PlanError {
    /// The write is invalid or forbidden, or something that planning needs has failed.
    Refused(Status),
    /// A webhook must be called, but this plan may not call one. The next plan needs a linearizable read and must hold no lock.
    NeedsWebhook,
    /// A mutation has given the new object this name, so the write must start over with another key.
    Renamed(String),
}

impl From<Status> for PlanError {
    fn from(status: Status) -> Self {
        Self::Refused(status)
    }
}
