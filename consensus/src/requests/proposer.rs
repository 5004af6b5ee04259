//! Proposes the waiting commands, as many in one log entry as fit. An idle proposer adds no delay; a busy one makes few entries,
//! because a small entry waits a moment for the one before it.

use std::time::Duration;

use openraft::errors::{ClientWriteError, RaftError};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use trireme_storage::fail_point;

use crate::{
    config::Limits,
    proposal::{PendingProposal, ProposalOrder, ProposalOutcome},
    raft::{
        Raft,
        log_writer::Writer,
        types::{Proposal, TypeConfig},
    },
    requests::queue::ProposalReceiver,
};

/// When this many commands wait, the next entry is proposed without waiting for more. `Limits::entry_commands` limits its size.
const FULL_BATCH_COMMANDS: usize = 256;

/// Takes `first` and waiting commands of `queue` into one entry. Returns them, and a command that was taken from the queue and
/// did not fit.
fn take_batch(
    first: PendingProposal,
    queue: &mut ProposalReceiver,
    limits: &Limits,
) -> (Vec<PendingProposal>, Option<PendingProposal>) {
    let mut bytes = first.command.len();
    let mut batch = vec![first];
    while batch.len() < limits.entry_commands {
        let Some(next) = queue.try_next() else { break };
        if bytes + next.command.len() > limits.entry_bytes || next.order == ProposalOrder::AfterEarlier {
            return (batch, Some(next));
        }
        bytes += next.command.len();
        batch.push(next);
    }
    (batch, None)
}

/// Proposes commands on this member, which must lead.
pub struct Proposer {
    pub raft: Raft,
    pub writer: Writer,
    pub queue: ProposalReceiver,
    pub limits: Limits,
    pub commit_timeout: Duration,
}

impl Proposer {
    /// Proposes what comes through the queue until `shutdown`.
    pub async fn run(mut self, shutdown: CancellationToken) {
        shutdown.run_until_cancelled(self.propose_all()).await;
    }

    async fn propose_all(&mut self) {
        let mut in_flight = JoinSet::new();
        let mut left_over = None;
        loop {
            while in_flight.len() >= self.limits.entries_in_flight.max(1) {
                in_flight.join_next().await;
            }
            let first = match left_over.take() {
                Some(pending) => pending,
                None => self.queue.next().await,
            };
            while in_flight.try_join_next().is_some() {}
            if first.order == ProposalOrder::AfterEarlier {
                // Entries may overtake each other on their way to openraft. Once they have an outcome, they are in the log.
                while in_flight.join_next().await.is_some() {}
            }
            if self.queue.waiting() < FULL_BATCH_COMMANDS && !in_flight.is_empty() {
                // Every entry costs each member a sync and several messages, so wait a moment to put more commands into this one.
                let _ended_or_late = tokio::time::timeout(self.limits.linger, in_flight.join_next()).await;
            }
            let (batch, rest) = take_batch(first, &mut self.queue, &self.limits);
            left_over = rest;
            if self.writer.is_out_of_space() {
                respond_to_all(batch, &ProposalOutcome::NoSpace);
                continue;
            }
            let raft = self.raft.clone();
            let commit_timeout = self.commit_timeout;
            in_flight.spawn(async move { propose(&raft, batch, commit_timeout).await });
        }
    }
}

async fn propose(raft: &Raft, batch: Vec<PendingProposal>, commit_timeout: Duration) {
    let proposal = Proposal { commands: batch.iter().map(|pending| pending.command.clone()).collect() };
    fail_point!("proposal/append/before");
    let written = tokio::time::timeout(commit_timeout, raft.client_write(proposal)).await;
    fail_point!("proposal/answer/before");
    match written {
        Ok(Ok(response)) => {
            let index = response.log_id.index;
            let results = response.data.results;
            assert_eq!(results.len(), batch.len(), "the state machine answers every command of entry {index}");
            for (pending, result) in batch.into_iter().zip(results) {
                pending.respond(ProposalOutcome::Applied { index, result });
            }
        }
        Ok(Err(error)) => respond_to_all(batch, &outcome_of(&error)),
        Err(_) => {
            respond_to_all(batch, &ProposalOutcome::Unknown(format!("the entry was not committed within {commit_timeout:?}")));
        }
    }
}

/// A refused proposal is retried, so only a proposal that is certainly not in the log may count as refused. openraft returns
/// `ForwardToLeader` only before it appends the entry. For an appended entry that a new leader replaces, it returns
/// `LogEntryDiscarded`, and that entry may still be committed.
fn outcome_of(error: &RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ProposalOutcome {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            ProposalOutcome::Refused(format!("this member is not the leader ({:?})", forward.reason))
        }
        RaftError::APIError(other) => ProposalOutcome::Unknown(other.to_string()),
        RaftError::Fatal(fatal) => ProposalOutcome::Unknown(format!("the consensus core has stopped: {fatal}")),
    }
}

fn respond_to_all(batch: Vec<PendingProposal>, outcome: &ProposalOutcome) {
    for pending in batch {
        pending.respond(outcome.clone());
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::sync::oneshot;

    use super::*;
    use crate::requests::queue::{Wake, proposal_queue};

    fn pending(bytes: usize) -> PendingProposal {
        PendingProposal { command: Bytes::from(vec![0; bytes]), order: ProposalOrder::Any, outcome: oneshot::channel().0 }
    }

    #[tokio::test]
    async fn an_entry_holds_waiting_commands_up_to_its_limits() {
        let limits = Limits { entry_bytes: 100, entry_commands: 4, ..Limits::default() };
        // Sizes of the waiting commands; how many of them go into the entry; whether one was taken that did not fit.
        let cases: [(&[usize], usize, bool); 6] = [
            (&[10], 1, false),
            (&[10, 20, 30], 3, false),
            (&[60, 40, 1], 2, true),
            (&[60, 50], 1, true),
            (&[500, 1], 1, true),
            (&[1, 1, 1, 1, 1, 1], 4, false),
        ];
        for (sizes, taken, left_over) in cases {
            let (sender, mut queue) = proposal_queue(10);
            for size in &sizes[1..] {
                sender.send(pending(*size), Wake::Now).await.unwrap();
            }
            let (batch, rest) = take_batch(pending(sizes[0]), &mut queue, &limits);
            assert_eq!((batch.len(), rest.is_some()), (taken, left_over), "{sizes:?}");
        }
    }
}
