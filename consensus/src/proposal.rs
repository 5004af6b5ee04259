//! A command on its way into the log, and what became of it.

use bytes::Bytes;
use tokio::sync::oneshot;
use trireme_storage::command::CommandResult;

/// What became of a proposed command.
#[derive(Clone, Debug, PartialEq)]
pub enum ProposalOutcome {
    /// It is committed, and applied on the member that answers.
    Applied { index: u64, result: CommandResult },
    /// It certainly did not reach the log.
    Refused(String),
    /// It certainly did not reach the log: the leader's disk is full.
    NoSpace,
    /// It may or may not be applied.
    Unknown(String),
}

/// The place of a command in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalOrder {
    Any,
    /// After every command that was queued before it.
    AfterEarlier,
}

/// A command that waits for its place in the log.
pub struct PendingProposal {
    /// Encoded.
    pub command: Bytes,
    pub order: ProposalOrder,
    pub outcome: oneshot::Sender<ProposalOutcome>,
}

impl PendingProposal {
    /// Answers the caller, who may no longer wait.
    pub fn respond(self, outcome: ProposalOutcome) {
        let _ = self.outcome.send(outcome);
    }

    /// Refuses the command, which has not reached the log.
    pub fn refuse(self, reason: &str) {
        self.respond(ProposalOutcome::Refused(reason.to_owned()));
    }
}
