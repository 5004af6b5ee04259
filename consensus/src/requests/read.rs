//! Linearizable reads on every member. A leader takes its own read index ([`crate::requests::read_index`]); a follower asks the
//! leader for it. Then the member waits until it has applied the log up to that index itself.

use std::time::Duration;

use openraft::type_config::async_runtime::watch::WatchReceiver;
use tokio::{sync::watch, time::Instant};
use trireme_primitives::member::MemberId;
use trireme_storage::{planted_bug, store::StoreError};

use crate::{
    context::MemberContext,
    raft::{
        applied::{Applied, wait_applied},
        log_store::LogStore,
        wire::proto::{ReadIndexRequest, Reader, read_index_response},
    },
    requests::read_index::{OwnReadIndex, ReadIndexError},
    transport::questions::Questions,
};

/// The pause before the leader is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// Waits until this member's state is recent enough for a linearizable read.
#[derive(Clone)]
pub struct ReadBarrier {
    pub context: MemberContext,
    /// The id of this member's data directory.
    pub dir: u64,
    pub log: LogStore,
    pub own_read_index: OwnReadIndex,
    pub read_indexes: Questions<ReadIndexRequest>,
    pub applied: watch::Receiver<Applied>,
    /// How long a call of [`ReadBarrier::wait`] may take.
    pub request_timeout: Duration,
}

impl ReadBarrier {
    /// Waits until this member has applied everything that any member acknowledged before the call.
    pub async fn wait(self) -> Result<(), StoreError> {
        if planted_bug!("read/own-state") && self.leader() != Some(self.context.id) {
            return Ok(());
        }
        let deadline = Instant::now() + self.request_timeout;
        loop {
            let leader = self.leader();
            let attempt = tokio::select! {
                attempt = self.read_index() => attempt,
                () = tokio::time::sleep_until(deadline) => Err(ReadIndexError::TimedOut),
                // A leader that is cut off never answers.
                () = self.context.wait_until(|| self.leader() != leader) => Err(ReadIndexError::LeaderChanged),
            };
            let reason = match attempt {
                Ok(index) => return wait_applied(&self.applied, index, deadline).await,
                Err(reason) => reason,
            };
            if Instant::now() + RETRY_DELAY >= deadline {
                return Err(StoreError::Unavailable(format!("no linearizable read is possible: {reason}")));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    fn leader(&self) -> Option<MemberId> {
        self.context.raft.server_metrics().borrow_watched().current_leader
    }

    /// The leader's read index.
    async fn read_index(&self) -> Result<u64, ReadIndexError> {
        let leader = self.context.leader().ok_or(ReadIndexError::NoLeader)?;
        if leader.id == self.context.id {
            return self.own_read_index.get().await;
        }
        let reader = Some(Reader { member: self.context.id.0, dir: self.dir, voted_term: self.log.voted_term() });
        let response = self.read_indexes.ask(leader.addressee(), ReadIndexRequest { reader }).await;
        match response.map_err(|status| ReadIndexError::Transport(status.into()))?.outcome {
            Some(read_index_response::Outcome::Index(index)) => Ok(index),
            Some(read_index_response::Outcome::Refused(reason)) => Err(ReadIndexError::RefusedByLeader(reason)),
            None => Err(ReadIndexError::EmptyResponse),
        }
    }
}
