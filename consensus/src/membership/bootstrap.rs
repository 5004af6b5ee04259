//! Forms a new group from the members of the initial list.
//!
//! Before a member of the list takes part in anything, it must hear from all the others, and records the ids of their data
//! directories. **Invariant**: a bootstrap member that counts the vote or the entries of another one has the id of that one's
//! directory on disk. So a member that comes back with another directory is recognised by each of the others, and because it must
//! hear from all of them, it cannot miss the one that knows.
//!
//! The only member of its list has nobody to ask, although its group may have grown since. It listens for calls of that group
//! first, and ends if one comes later while it is still alone ([`crate::membership::lifecycle`]).
//!
//! A member that joins later takes part once the group has recorded its directory ([`crate::membership::joining`]).

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use openraft::errors::{InitializeError, RaftError};
use tokio::time::Instant;
use trireme_primitives::member::MemberId;
use trireme_storage::fail_point;

use crate::{
    error::ConsensusError,
    health::corruption::hashes::StateHashes,
    member::Member,
    membership::dir::{DirContent, DirRecord},
    raft::Raft,
    status::{MemberStatus, fetch_status},
    transport::Addressee,
};

/// How long one member may take to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause before members are asked again that did not answer.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How often this member logs which others are missing.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Whether another member already has a state of the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClusterState {
    New,
    Running,
}

/// A member of the initial list that has not formed the group yet.
pub struct Bootstrap {
    pub dir: Arc<DirRecord>,
    pub content: DirContent,
    pub hashes: StateHashes,
    /// The initial list, including this member.
    pub members: BTreeMap<MemberId, Member>,
    /// See [`crate::Timing::bootstrap_delay`].
    pub delay: Duration,
}

impl Bootstrap {
    /// Waits for all members of the initial list, starts consensus, and forms the group if it does not run yet.
    ///
    /// # Errors
    /// As [`DirRecord::record_peer_dir`]; [`ConsensusError::OtherInitialState`] when another member starts with other data.
    pub async fn run(self) -> Result<(), ConsensusError> {
        let mut cluster = ClusterState::New;
        // A member that stopped after its admission has met the others already.
        if !self.dir.is_admitted() {
            self.check_no_group_calls().await?;
            cluster = self.wait_for_all_members().await?;
        }
        let raft = &self.hashes.context.raft;
        raft.run();
        // A restored directory holds the membership already.
        if self.content == DirContent::Empty && cluster == ClusterState::New {
            initialize(raft, self.members).await?;
        }
        Ok(())
    }

    /// Fails if this member is about to form a group alone, and a running group knows it by another directory.
    async fn check_no_group_calls(&self) -> Result<(), ConsensusError> {
        if self.members.len() > 1 || self.content != DirContent::Empty {
            return Ok(());
        }
        match tokio::time::timeout(self.delay, self.dir.other_dir_expected.notified()).await {
            Ok(()) => Err(ConsensusError::LostData(self.hashes.context.id)),
            Err(_) => Ok(()),
        }
    }

    /// Waits until every other member of the initial list has answered, and records their directories.
    async fn wait_for_all_members(&self) -> Result<ClusterState, ConsensusError> {
        let context = &self.hashes.context;
        let mut missing: BTreeMap<MemberId, Member> = self.members.clone();
        missing.remove(&context.id);
        let mut cluster = ClusterState::New;
        let mut logged_at = Instant::now();
        while !missing.is_empty() {
            let fetching = missing.iter().map(|(id, member)| async move {
                let fetching = fetch_status(&context.channels, Addressee::new(*id, member));
                let status = tokio::time::timeout(RESPONSE_TIMEOUT, fetching).await.ok()?.ok()?;
                Some((*id, status))
            });
            for (id, status) in futures::future::join_all(fetching).await.into_iter().flatten() {
                self.dir.record_peer_dir(context.id, id, &status)?;
                if !self.has_same_initial_state(&status, &missing).await? {
                    continue;
                }
                if status.applied.is_some() {
                    cluster = ClusterState::Running;
                }
                missing.remove(&id);
            }
            if missing.is_empty() {
                break;
            }
            if logged_at.elapsed() >= LOG_INTERVAL {
                logged_at = Instant::now();
                let names: Vec<&str> = missing.values().map(|member| member.name.as_str()).collect();
                tracing::info!(missing = names.join(", "), "waiting for all members of the new cluster to start");
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.dir.admit()?;
        Ok(cluster)
    }

    /// Checks that another member of the new group starts with the same data; `false` if it does not answer. A member that has
    /// applied entries already has compared its data with this member's before.
    async fn has_same_initial_state(
        &self,
        status: &MemberStatus,
        members: &BTreeMap<MemberId, Member>,
    ) -> Result<bool, ConsensusError> {
        let Some(member) = members.get(&status.member_id) else { return Ok(true) };
        let own = self.hashes.own(&[])?;
        let fetching = self.hashes.fetch(Addressee::new(status.member_id, member), &[]);
        let Ok(Ok(theirs)) = tokio::time::timeout(RESPONSE_TIMEOUT, fetching).await else { return Ok(false) };
        if has_applied_nothing(own.applied) && has_applied_nothing(theirs.applied) && own.newest != theirs.newest {
            let own = own.newest.0.0;
            let theirs = theirs.newest.0.0;
            return Err(ConsensusError::OtherInitialState { name: member.name.clone(), own, theirs });
        }
        Ok(true)
    }
}

/// Forms a new group of `members`. Every one of them may do so, with the same list.
async fn initialize(raft: &Raft, members: BTreeMap<MemberId, Member>) -> Result<(), ConsensusError> {
    fail_point!("bootstrap/initialize/before");
    let initialized = raft.initialize(members).await;
    fail_point!("bootstrap/initialize/after");
    match initialized {
        // Another member has formed the group already.
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(ConsensusError::Configuration(error.to_string())),
    }
}

fn has_applied_nothing(applied: Option<u64>) -> bool {
    applied.unwrap_or(0) == 0
}
