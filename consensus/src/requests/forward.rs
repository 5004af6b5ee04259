//! Forwards a follower's proposals to the leader over one stream, which stays open as long as the leader leads. When the stream
//! breaks, the follower also learns at once that the leader's process died.

use std::{collections::HashMap, time::Duration};

use bytes::Bytes;
use futures::TryStreamExt;
use openraft::{raft::TransferLeaderRequest, type_config::async_runtime::watch::WatchReceiver};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::Instant,
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use trireme_storage::{codec, fail_point, planted_bug};

use crate::{
    context::{KnownLeader, MemberContext},
    proposal::{PendingProposal, ProposalOutcome},
    raft::{
        applied::Applied,
        wire::{
            proto,
            proto::{ForwardRequest, ForwardResponse, Forwarded, ForwardedOutcome, forwarded_outcome},
        },
    },
    requests::{leader_contact::LeaderContact, queue::ProposalReceiver},
    transport::{FORWARD_MESSAGE_BYTES, ReconnectBackoff, protocol::MessageStream},
};

/// How many forwarded proposals may wait for their responses.
const MAX_UNANSWERED: usize = 8192;
/// How often the follower checks whether a silent leader is back, while a proposal waits for it.
const SILENT_LEADER_POLL: Duration = Duration::from_millis(20);
/// How long the responses in one message wait together until this member has applied their entries.
const SHARED_APPLY_WAIT: Duration = Duration::from_millis(100);

/// Forwards proposals to the leader.
pub struct Forwarder {
    pub context: MemberContext,
    pub queue: ProposalReceiver,
    pub contact: LeaderContact,
    pub applied: watch::Receiver<Applied>,
    /// The next proposal, while the leader is silent.
    pub held: Option<PendingProposal>,
}

enum SessionEnd {
    LeaderChanged,
    Broken(StreamError),
    ShuttingDown,
}

/// Why the stream to the leader can no longer be used.
#[derive(Debug, thiserror::Error)]
enum StreamError {
    #[error("the stream was closed")]
    Closed,
    #[error("the leader closed the stream")]
    ClosedByLeader,
    #[error(transparent)]
    Transport(Box<tonic::Status>),
}

impl Forwarder {
    /// Forwards what comes through the queue until `shutdown`.
    pub async fn run(mut self, shutdown: CancellationToken) {
        let mut server = self.context.raft.server_metrics();
        let mut latest = None;
        let mut backoff = ReconnectBackoff::default();
        let mut expired_term = None;
        loop {
            let target = self.target();
            let Some(target) = target else {
                tokio::select! {
                    () = shutdown.cancelled() => return,
                    changed = server.changed() => if changed.is_err() { return },
                    pending = self.queue.next() => pending.refuse("no leader is known"),
                }
                continue;
            };
            if latest.as_ref() != Some(&target) {
                backoff = ReconnectBackoff::default();
                latest = Some(target.clone());
            }
            let started = Instant::now();
            let end = self.session(&target, &shutdown).await;
            if let Some(held) = self.held.take() {
                held.refuse("the leader did not respond");
            }
            match end {
                SessionEnd::ShuttingDown => return,
                SessionEnd::LeaderChanged => {}
                SessionEnd::Broken(reason) => {
                    let reconnect = backoff.on_disconnect(started, Instant::now());
                    if let Some(times) = reconnect.log {
                        tracing::info!(peer = %target.id, %reason, times, "the stream to the leader broke; reconnecting");
                    }
                    self.expire_dead_leader(&target, &mut expired_term).await;
                    tokio::select! {
                        () = shutdown.cancelled() => {}
                        () = tokio::time::sleep(reconnect.delay) => {}
                        () = self.leader_changes(&target) => {}
                    }
                }
            }
        }
    }

    /// Waits until this member follows another leader than `target`, or none.
    async fn leader_changes(&self, target: &KnownLeader) {
        self.context.wait_until(|| self.target().as_ref() != Some(target)).await;
    }

    /// The leader, unless it is this member or unknown.
    fn target(&self) -> Option<KnownLeader> {
        self.context.leader().filter(|leader| leader.id != self.context.id)
    }

    /// Forwards proposals to one leader for as long as it leads and the stream lasts.
    async fn session(&mut self, target: &KnownLeader, shutdown: &CancellationToken) -> SessionEnd {
        let mut server = self.context.raft.server_metrics();
        let (outgoing, requests) = mpsc::unbounded_channel();
        let opening = self.context.channels.forward(target.addressee(), UnboundedReceiverStream::new(requests));
        let opened = tokio::select! {
            () = shutdown.cancelled() => return SessionEnd::ShuttingDown,
            () = self.leader_changes(target) => return SessionEnd::LeaderChanged,
            opened = opening => opened,
        };
        let responses = match opened {
            Ok(responses) => responses,
            Err(status) => {
                // Nothing was sent, so the callers may try again.
                while let Some(pending) = self.queue.try_next() {
                    pending.refuse("the leader cannot be reached");
                }
                return SessionEnd::Broken(StreamError::Transport(status.into()));
            }
        };
        let applied = self.applied.clone();
        let mut stream = ForwardStream { outgoing, responses, unanswered: HashMap::new(), next_id: 0, applied };
        loop {
            let is_silent = self.contact.is_silent(target.id);
            if self.target().as_ref() != Some(target) {
                // The old leader still answers what it was sent, unless it is cut off.
                if !is_silent {
                    let shutdown = shutdown.clone();
                    tokio::spawn(async move { shutdown.run_until_cancelled(stream.drain()).await });
                }
                return SessionEnd::LeaderChanged;
            }
            if !is_silent
                && let Some(first) = self.held.take()
                && let Err(reason) = stream.send(first, &mut self.queue)
            {
                return SessionEnd::Broken(reason);
            }
            tokio::select! {
                () = shutdown.cancelled() => return SessionEnd::ShuttingDown,
                pending = self.queue.next(), if self.held.is_none() && stream.unanswered.len() < MAX_UNANSWERED => {
                    self.held = Some(pending);
                }
                () = tokio::time::sleep(SILENT_LEADER_POLL), if self.held.is_some() => {}
                received = stream.receive_responses() => if let Err(reason) = received {
                    return SessionEnd::Broken(reason);
                },
                changed = server.changed() => if changed.is_err() {
                    return SessionEnd::ShuttingDown;
                },
            }
        }
    }

    /// Ends the leader lease early if the leader's machine refuses connections, because its process is dead then. The election
    /// itself is an ordinary one, so this affects only liveness. `expired_term` is the term for which this was last logged.
    async fn expire_dead_leader(&self, target: &KnownLeader, expired_term: &mut Option<u64>) {
        if !self.context.channels.is_refused(target.id, &target.address).await || self.target().as_ref() != Some(target) {
            return;
        }
        let vote = self.context.raft.server_metrics().borrow_watched().vote;
        if vote.leader_id.voted_for != target.id {
            return;
        }
        if expired_term.replace(vote.leader_id.term) != Some(vote.leader_id.term) {
            tracing::info!(peer = %target.id, term = vote.leader_id.term, "the leader's process and its lease have ended");
        }
        // openraft has no call that ends a leader lease. But a member forgets the lease when it hears of a transfer, and a
        // transfer to the dead leader itself elects nobody.
        let expire = TransferLeaderRequest::new(vote, target.id, None);
        if let Err(error) = self.context.raft.handle_transfer_leader(expire).await {
            tracing::warn!(%error, "failed to end the lease of the dead leader");
        }
    }
}

/// Proposals that were sent to one leader, and the callers that wait for its responses.
struct ForwardStream {
    outgoing: mpsc::UnboundedSender<ForwardRequest>,
    responses: MessageStream<ForwardResponse>,
    unanswered: HashMap<u64, oneshot::Sender<ProposalOutcome>>,
    next_id: u64,
    applied: watch::Receiver<Applied>,
}

impl ForwardStream {
    /// Sends `first` and waiting proposals of `queue` in one message.
    fn send(&mut self, first: PendingProposal, queue: &mut ProposalReceiver) -> Result<(), StreamError> {
        let mut proposals = Vec::new();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(PendingProposal { command, outcome, .. }) = next {
            self.next_id += 1;
            self.unanswered.insert(self.next_id, outcome);
            bytes += command.len();
            if planted_bug!("forward/twice") && self.next_id.is_multiple_of(100) {
                proposals.push(Forwarded { id: 0, command: command.clone() });
            }
            proposals.push(Forwarded { id: self.next_id, command });
            if bytes >= FORWARD_MESSAGE_BYTES || self.unanswered.len() >= MAX_UNANSWERED {
                break;
            }
            next = queue.try_next();
        }
        fail_point!("forward/send/before");
        self.outgoing.send(ForwardRequest { proposals }).map_err(|_| StreamError::Closed)
    }

    /// Receives one message of responses; cancel-safe.
    async fn receive_responses(&mut self) -> Result<(), StreamError> {
        let responses = self.responses.try_next().await.map_err(|status| StreamError::Transport(status.into()))?;
        let responses = responses.ok_or(StreamError::ClosedByLeader)?;
        fail_point!("forward/answer/after");
        let outcomes = responses.outcomes.into_iter();
        let answered =
            outcomes.filter_map(|response| Some((self.unanswered.remove(&response.id)?, parse_outcome(response)))).collect();
        tokio::spawn(respond_to_callers(answered, self.applied.clone()));
        Ok(())
    }

    /// Receives responses until no caller waits.
    async fn drain(mut self) {
        while !self.unanswered.is_empty() && self.receive_responses().await.is_ok() {}
    }
}

impl Drop for ForwardStream {
    fn drop(&mut self) {
        for (_, outcome) in self.unanswered.drain() {
            let reason = "the connection to the leader broke before it responded".to_owned();
            let lost = if planted_bug!("forward/lost-as-refused") {
                ProposalOutcome::Refused(reason)
            } else {
                ProposalOutcome::Unknown(reason)
            };
            // The caller may no longer wait.
            let _ = outcome.send(lost);
        }
    }
}

/// Responds to the callers. Their writes must be applied here first, and one wait for all of them is far less work than one for
/// each.
async fn respond_to_callers(
    answered: Vec<(oneshot::Sender<ProposalOutcome>, ProposalOutcome)>,
    mut applied: watch::Receiver<Applied>,
) {
    let newest = answered.iter().filter_map(|(_, outcome)| match outcome {
        ProposalOutcome::Applied { index, .. } => Some(*index),
        ProposalOutcome::Refused(_) | ProposalOutcome::NoSpace | ProposalOutcome::Unknown(_) => None,
    });
    if let Some(newest) = newest.max() {
        // After this time, each caller waits for its own entry.
        let _ = tokio::time::timeout(SHARED_APPLY_WAIT, applied.wait_for(|applied| applied.has(newest))).await;
    }
    for (caller, outcome) in answered {
        // The caller may no longer wait.
        let _ = caller.send(outcome);
    }
}

fn parse_outcome(response: ForwardedOutcome) -> ProposalOutcome {
    match response.outcome {
        Some(forwarded_outcome::Outcome::Applied(applied)) => match codec::decode(&applied.result) {
            Ok(result) => ProposalOutcome::Applied { index: applied.index, result },
            Err(error) => ProposalOutcome::Unknown(format!("the leader's response cannot be decoded: {error}")),
        },
        Some(forwarded_outcome::Outcome::Refused(reason)) => ProposalOutcome::Refused(reason),
        Some(forwarded_outcome::Outcome::NoSpace(_)) => ProposalOutcome::NoSpace,
        Some(forwarded_outcome::Outcome::Unknown(reason)) => ProposalOutcome::Unknown(reason),
        None => ProposalOutcome::Unknown("the leader's response is empty".to_owned()),
    }
}

/// The response to a forwarded proposal, as a message.
pub fn outcome_message(id: u64, outcome: ProposalOutcome) -> ForwardedOutcome {
    let outcome = match outcome {
        ProposalOutcome::Applied { index, result } => match codec::encode(&result) {
            Ok(result) => forwarded_outcome::Outcome::Applied(proto::Applied { index, result: Bytes::from(result) }),
            Err(error) => {
                forwarded_outcome::Outcome::Unknown(format!("the command was applied, but its response cannot be sent: {error}"))
            }
        },
        ProposalOutcome::Refused(reason) => forwarded_outcome::Outcome::Refused(reason),
        ProposalOutcome::NoSpace => forwarded_outcome::Outcome::NoSpace(true),
        ProposalOutcome::Unknown(reason) => forwarded_outcome::Outcome::Unknown(reason),
    };
    ForwardedOutcome { id, outcome: Some(outcome) }
}

#[cfg(test)]
mod tests {
    use trireme_storage::{command::CommandReply, store::StoreError};

    use super::*;

    #[test]
    fn outcomes_are_parsed_as_they_were_sent() {
        for outcome in [
            ProposalOutcome::Applied { index: 7, result: Ok(CommandReply::Compacted) },
            ProposalOutcome::Applied { index: 8, result: Err(StoreError::InvalidTransaction("twice".into())) },
            ProposalOutcome::Refused("not now".into()),
            ProposalOutcome::NoSpace,
            ProposalOutcome::Unknown("lost".into()),
        ] {
            assert_eq!(parse_outcome(outcome_message(1, outcome.clone())), outcome);
        }
    }
}
