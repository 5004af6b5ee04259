//! Brings commands into the log: on this member if it leads, otherwise through the leader.

use std::sync::Arc;

use bytes::Bytes;
use openraft::type_config::async_runtime::watch::WatchReceiver;
use prometheus_client::metrics::counter::Counter;
use tokio::{
    sync::{oneshot, watch},
    time::{Duration, Instant},
};
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    codec,
    command::{Command, CommandReply},
    model::Transaction,
    store::StoreError,
};

use crate::{
    context::MemberContext,
    health::corruption::alarm::CorruptionRecord,
    proposal::{PendingProposal, ProposalOrder, ProposalOutcome},
    raft::applied::{Applied, wait_applied},
    requests::{
        admission::CommandAdmission,
        queue::{ProposalSender, Wake},
    },
};

/// The delay before a refused proposal is retried. It doubles each time, up to `MAX_RETRY_DELAY`.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(5);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(80);

/// The queues of commands. Clones share them.
#[derive(Clone)]
pub struct ProposalQueues {
    /// For the log of this member, which must lead.
    pub local: ProposalSender,
    /// For the leader, which must be another member.
    pub forward: ProposalSender,
}

/// Proposes the commands of this member's clients and of other members.
pub struct Proposals {
    pub context: MemberContext,
    pub corruption: Arc<CorruptionRecord>,
    pub admission: CommandAdmission,
    pub queues: ProposalQueues,
    pub applied: watch::Receiver<Applied>,
    pub request_timeout: Duration,
    /// Counts proposals that failed or whose outcome is unknown.
    pub failures: Counter,
    pub shutdown: CancellationToken,
}

impl Proposals {
    /// Executes a command. `Ok` means that it is durable on a majority and, unless it is a lease's keep-alive, applied here.
    pub async fn propose(&self, command: &Command) -> Result<CommandReply, StoreError> {
        self.corruption.check_serving()?;
        let result = self.propose_until_accepted(command).await;
        if matches!(
            result,
            Err(StoreError::Unavailable(_)
                | StoreError::Unknown(_)
                | StoreError::NoSpace
                | StoreError::Busy
                | StoreError::Failed(_))
        ) {
            self.failures.inc();
        }
        result
    }

    /// Sends the command to the leader, and tries again for as long as it has certainly not reached the log, until the request
    /// timeout. It is never sent again after an unknown outcome, so it is applied at most once.
    async fn propose_until_accepted(&self, command: &Command) -> Result<CommandReply, StoreError> {
        let encoded = self.admission.encode(command)?;
        // The response to a keep-alive holds all that it changed, so a member that takes no entries can still return it.
        let waits_for_local_apply = !matches!(command, Command::LeaseKeepAlive { .. });
        // Leases and compaction must not wait for a busy server.
        let wake = if matches!(command, Command::Transact(_)) { Wake::AfterGathering } else { Wake::Now };
        let deadline = Instant::now() + self.request_timeout;
        let mut server = self.context.raft.server_metrics();
        let mut delay = MIN_RETRY_DELAY;
        loop {
            let leader = server.borrow_and_update().current_leader;
            let refused = match leader {
                Some(leader) if leader == self.context.id => self.admission.refuse_as_leader(command),
                _ if waits_for_local_apply => self.admission.refuse_as_follower(),
                _ => None,
            };
            let outcome = match refused {
                Some(refused) => refused,
                None => self.attempt(leader, encoded.clone(), wake).await,
            };
            let reason = match outcome {
                ProposalOutcome::Applied { result, .. } if !waits_for_local_apply => return result,
                ProposalOutcome::Applied { index, result } => {
                    // This member must have applied the write, too, before its client gets the response.
                    wait_applied(&self.applied, index, Instant::now() + self.request_timeout).await.map_err(|error| {
                        StoreError::Unknown(format!("the write is committed, but not visible on this member yet: {error}"))
                    })?;
                    return result;
                }
                ProposalOutcome::Unknown(reason) => return Err(StoreError::Unknown(reason)),
                ProposalOutcome::NoSpace => return Err(StoreError::NoSpace),
                ProposalOutcome::Refused(reason) => reason,
            };
            if self.shutdown.is_cancelled() || Instant::now() + delay >= deadline {
                return Err(StoreError::Unavailable(reason));
            }
            tokio::select! {
                () = tokio::time::sleep(delay) => {}
                changed = server.changed() => if changed.is_err() {
                    return Err(StoreError::Unavailable("the consensus core has stopped".to_owned()));
                },
                () = self.shutdown.cancelled() => return Err(shutting_down()),
            }
            delay = (delay * 2).min(MAX_RETRY_DELAY);
        }
    }

    async fn attempt(&self, leader: Option<MemberId>, command: Bytes, wake: Wake) -> ProposalOutcome {
        let queue = match leader {
            None => return ProposalOutcome::Refused("no leader is known".to_owned()),
            Some(leader) if leader == self.context.id => &self.queues.local,
            Some(_) => &self.queues.forward,
        };
        let (outcome, response) = oneshot::channel();
        if queue.send(PendingProposal { command, order: ProposalOrder::Any, outcome }, wake).await.is_err() {
            return ProposalOutcome::Refused("this member is shutting down".to_owned());
        }
        response.await.unwrap_or_else(|_| ProposalOutcome::Unknown("this member shut down before it could respond".to_owned()))
    }

    /// Proposes a command that another member forwarded. It is never forwarded again.
    pub async fn propose_forwarded(&self, command: Bytes) -> ProposalOutcome {
        // The response would come from this member's data.
        if let Err(error) = self.corruption.check_serving() {
            return ProposalOutcome::Refused(error.to_string());
        }
        // A command that cannot be decoded must not enter the log: no member could apply it.
        match codec::decode::<Command>(&command).map(|command| self.admission.refuse_as_leader(&command)) {
            Ok(None) => {}
            Ok(Some(refused)) => return refused,
            Err(error) => return ProposalOutcome::Refused(format!("the forwarded command cannot be decoded: {error}")),
        }
        self.attempt(Some(self.context.id), command, Wake::Now).await
    }

    /// Waits until every command that was queued on this member, which must lead, has an outcome.
    pub async fn wait_for_earlier(&self) -> Result<(), StoreError> {
        let nothing = Command::Transact(Transaction::default());
        let command = codec::encode(&nothing).map_err(|error| StoreError::Failed(error.to_string()))?;
        let (outcome, response) = oneshot::channel();
        let pending = PendingProposal { command: command.into(), order: ProposalOrder::AfterEarlier, outcome };
        self.queues.local.send(pending, Wake::Now).await.map_err(|_| shutting_down())?;
        match response.await.map_err(|_| shutting_down())? {
            ProposalOutcome::Applied { result, .. } => result.map(drop),
            ProposalOutcome::NoSpace => Err(StoreError::NoSpace),
            ProposalOutcome::Refused(reason) | ProposalOutcome::Unknown(reason) => Err(StoreError::Unavailable(reason)),
        }
    }
}

fn shutting_down() -> StoreError {
    StoreError::Unavailable("this member is shutting down".to_owned())
}
