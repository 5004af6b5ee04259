//! Changes of the membership, made on the leader, one at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{
    ChangeMembers, RaftMetrics,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;
use trireme_storage::fail_point;

use crate::{
    context::MemberContext,
    error::ConsensusError,
    group_rules::{Refusal, group_command_version, updated_member},
    member::Member,
    membership::group::GroupObserver,
    raft::{types::TypeConfig, wire::proto::JoinRequest},
    requests::read_index::OwnReadIndex,
};

/// How long a change may take.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a change waits for the one before it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a leader checks whether an earlier leader left a change unfinished.
const UNFINISHED_CHANGE_POLL: Duration = Duration::from_millis(500);

/// Held during a change of the membership. This member makes one at a time.
pub type ChangeLock = OwnedMutexGuard<()>;

/// Changes the membership on this member, which must lead.
pub struct MembershipChanges {
    context: MemberContext,
    group: GroupObserver,
    read_index: OwnReadIndex,
    lock: Arc<Mutex<()>>,
}

impl MembershipChanges {
    pub fn new(group: GroupObserver, read_index: OwnReadIndex) -> Self {
        Self { context: group.context.clone(), group, read_index, lock: Arc::default() }
    }

    /// Waits until no other change is in progress, and checks that this member may start one.
    pub async fn lock(&self) -> Result<ChangeLock, ConsensusError> {
        let lock = self.wait_for_lock().await?;
        self.group.check_leading()?;
        if self.group.is_joint() {
            return Err(Refusal::InProgress.into());
        }
        Ok(lock)
    }

    async fn wait_for_lock(&self) -> Result<ChangeLock, Refusal> {
        let locking = tokio::time::timeout(LOCK_TIMEOUT, self.lock.clone().lock_owned());
        locking.await.map_err(|_| Refusal::InProgress)
    }

    pub async fn add_learner(&self, lock: ChangeLock, id: MemberId, member: Member) -> Result<(), ConsensusError> {
        self.group.observe().await?.check_add_learner(id)?;
        if self.context.membership().nodes().any(|(_, other)| other.address == member.address) {
            return Err(Refusal::AddressTaken(member.address).into());
        }
        tracing::info!(peer = %id, name = member.name, address = member.address, "adding a learner");
        self.change(lock, ChangeMembers::AddNodes(BTreeMap::from([(id, member)])), true).await
    }

    pub async fn promote(&self, lock: ChangeLock, id: MemberId) -> Result<(), ConsensusError> {
        self.group.observe().await?.check_promote(id, self.group.entries_behind(id))?;
        tracing::info!(peer = %id, "promoting a learner to a voter");
        self.change(lock, ChangeMembers::AddVoterIds(BTreeSet::from([id])), true).await
    }

    pub async fn update_address(&self, lock: ChangeLock, id: MemberId, address: String) -> Result<(), ConsensusError> {
        self.group.observe().await?.check_member(id)?;
        let membership = self.context.membership();
        if membership.nodes().any(|(other, member)| *other != id && member.address == address) {
            return Err(Refusal::AddressTaken(address).into());
        }
        let mut member = membership.get_node(&id).cloned().ok_or(Refusal::NotMember(id))?;
        tracing::info!(peer = %id, from = member.address, to = address, "changing the address of a member");
        member.address = address;
        self.change(lock, ChangeMembers::SetNodes(BTreeMap::from([(id, member)])), false).await
    }

    pub async fn remove(&self, lock: ChangeLock, id: MemberId) -> Result<(), ConsensusError> {
        let is_voter = self.group.observe().await?.check_remove(id)?;
        tracing::info!(peer = %id, is_voter, "removing a member");
        let ids = BTreeSet::from([id]);
        let change = if is_voter { ChangeMembers::RemoveVoters(ids) } else { ChangeMembers::RemoveNodes(ids) };
        self.change(lock, change, false).await
    }

    /// Records the data directory, the name and the zone of a member that registers.
    ///
    /// # Errors
    /// - [`Refusal::NotMember`]: the group, as a quorum confirms, has no such member.
    /// - [`Refusal::OtherDir`]: the member registered with another directory before.
    /// - [`Refusal::TooOld`]: the group uses commands that the member does not know.
    pub async fn register(&self, request: JoinRequest) -> Result<(), ConsensusError> {
        self.group.check_leading()?;
        if self.check_registration(&request).await?.is_none() {
            return Ok(());
        }
        let lock = self.wait_for_lock().await?;
        // Meanwhile, another process may have registered with this id.
        let Some((id, member)) = self.check_registration(&request).await? else { return Ok(()) };
        tracing::info!(peer = %id, name = member.name, zone = member.zone, "registering a member");
        self.change(lock, ChangeMembers::SetNodes(BTreeMap::from([(id, member)])), false).await
    }

    /// The new record of a member that registers; `None` if nothing changes.
    async fn check_registration(&self, request: &JoinRequest) -> Result<Option<(MemberId, Member)>, ConsensusError> {
        let id = MemberId(request.node_id);
        let Some(member) = self.context.stored_membership().membership().get_node(&id).cloned() else {
            // This response ends a member permanently, so it must come from the current leader, not from a deposed one.
            let committed = self.read_index.get().await.map_err(|error| ConsensusError::NoLeader(error.to_string()))?;
            let stored = self.context.stored_membership();
            let newest = stored.log_id().as_ref().map_or(0, |log_id| log_id.index);
            if stored.membership().get_node(&id).is_some() || newest > committed || newest < request.membership_index {
                return Err(ConsensusError::NoLeader("the members are changing".to_owned()));
            }
            return Err(Refusal::NotMember(id).into());
        };
        let reported = Member {
            dir: Some(request.dir_id),
            command_version: request.command_version,
            ..Member::new(&request.name, &request.zone, "")
        };
        let group_version = group_command_version(&self.context.stored_membership());
        Ok(updated_member(id, &member, reported, group_version)?.map(|member| (id, member)))
    }

    /// Makes a change, which continues when the caller no longer waits: openraft changes voters in two steps, and a change that
    /// ended between them would block all later ones.
    async fn change(
        &self,
        lock: ChangeLock,
        change: ChangeMembers<MemberId, Member>,
        retain: bool,
    ) -> Result<(), ConsensusError> {
        let raft = self.context.raft.clone();
        let change = tokio::spawn(async move {
            fail_point!("membership/change/before");
            let changed = raft.change_membership(change, retain).await;
            fail_point!("membership/change/after");
            if let Ok(response) = &changed {
                // openraft answers before it publishes the new members. The next change and the caller must not see the old ones.
                let is_published =
                    |metrics: &RaftMetrics<TypeConfig>| *metrics.membership_config.log_id() >= Some(response.log_id);
                let _has_stopped = raft.wait(None).metrics(is_published, "the new members").await;
            }
            drop(lock);
            changed
        });
        let late =
            || ConsensusError::RefusedByLeader(format!("no quorum agreed within {CHANGE_TIMEOUT:?}; the change continues"));
        let changed = tokio::time::timeout(CHANGE_TIMEOUT, change).await.map_err(|_| late())?;
        match changed.map_err(|error| ConsensusError::Stopped(error.to_string()))? {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_))) => {
                Err(ConsensusError::NoLeader("this member lost the leadership".to_owned()))
            }
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)))) => {
                Err(Refusal::InProgress.into())
            }
            Err(RaftError::APIError(error)) => Err(ConsensusError::RefusedByLeader(error.to_string())),
            Err(RaftError::Fatal(fatal)) => Err(ConsensusError::Stopped(fatal.to_string())),
        }
    }

    /// While this member leads, takes the second step of changes whose leader stopped between the two, until `shutdown`.
    pub async fn finish_interrupted(self: Arc<Self>, shutdown: CancellationToken) {
        let work = async {
            loop {
                tokio::time::sleep(UNFINISHED_CHANGE_POLL).await;
                if self.group.check_leading().is_err() || !self.group.is_joint() {
                    continue;
                }
                // A change that is in progress on this member holds the lock.
                let Ok(lock) = self.lock.clone().try_lock_owned() else { continue };
                tracing::info!("finishing an interrupted change of the membership");
                if let Err(error) = self.change(lock, ChangeMembers::AddVoterIds(BTreeSet::new()), false).await {
                    tracing::warn!(%error, "failed to finish a change of the membership; retrying");
                }
            }
        };
        shutdown.run_until_cancelled(work).await;
    }
}
