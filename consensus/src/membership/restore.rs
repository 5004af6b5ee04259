//! Creates a member of a new group from a snapshot of another cluster.
//!
//! Its log starts as if the first entry of the new group, its membership, had been applied and purged. So a member that is added
//! later gets a snapshot, and never a log that lacks the restored data. Like any member of a new group, it takes part only when
//! it has met all the others (see [`crate::membership::bootstrap`]), which must start with the same data.

use std::{collections::BTreeMap, io::Read, sync::Arc};

use bytes::Bytes;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    engine::Engine,
    log::RaftLog,
    portable::PortableError,
    restore::{NewCluster, Restored},
    state_machine::StateMachine,
};

use crate::{
    error::ConsensusError,
    member::Member,
    membership::{dir::describe, identity},
    raft::{
        records::{self, AppliedState, RecordError},
        types::{Membership, StoredMembership, log_id},
    },
};

const RESTORED_KEY: &str = "restored";

/// The member to create, and its group.
pub struct Restore<'a> {
    pub cluster_id: &'a str,
    pub member_id: MemberId,
    /// All members of the new group, including this one.
    pub members: Vec<(MemberId, Member)>,
    /// How much to add to the revision, so that clients of the old cluster never see it decrease.
    pub bump_revision: u64,
    /// Both engines must be empty.
    pub log_engine: Arc<dyn Engine>,
    pub state_engine: Arc<dyn Engine>,
}

/// Why a member could not be created from a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Snapshot(#[from] PortableError),
    #[error(transparent)]
    Member(#[from] ConsensusError),
}

impl From<RecordError> for RestoreError {
    fn from(error: RecordError) -> Self {
        Self::Member(error.into())
    }
}

/// Creates the data of a member from the snapshot in `stream`. After an error the data must not be used. Blocks.
///
/// # Errors
/// When the snapshot is incomplete or damaged, or the data cannot be written.
pub fn restore(member: Restore<'_>, stream: &mut dyn Read) -> Result<Restored, RestoreError> {
    let ids = member.members.iter().map(|(id, _)| *id).collect();
    let nodes: BTreeMap<MemberId, Member> = member.members.into_iter().collect();
    let membership = Membership::new(vec![ids], nodes).map_err(|error| RecordError::Membership(error.to_string()))?;
    let first = log_id(0, 0);
    let applied = AppliedState { last: Some(first), membership: StoredMembership::new(Some(first), membership) };
    let applied = records::encode_applied(&applied)?;
    let cluster = NewCluster { cluster_id: member.cluster_id, bump_revision: member.bump_revision, applied };
    let restored = trireme_storage::restore::restore(member.state_engine, stream, &cluster)?;

    let io = |error| ConsensusError::Io(std::io::Error::other(error));
    let log = RaftLog::open(member.log_engine).map_err(io)?;
    log.save_meta(RESTORED_KEY, Bytes::new()).map_err(io)?;
    log.purge_through(first.index, records::encode_log_id(&first)?).map_err(io)?;
    identity::claim(&log, member.cluster_id, member.member_id)?;
    Ok(restored)
}

/// Whether the directory was restored from a snapshot. Blocks.
///
/// # Errors
/// When it was restored for another group than `members`, and the group has not started yet.
pub fn check_restored(
    log: &RaftLog,
    state_machine: &StateMachine,
    members: &BTreeMap<MemberId, Member>,
) -> Result<bool, ConsensusError> {
    let is_restored = log.meta(RESTORED_KEY).map_err(std::io::Error::other)?.is_some();
    if !is_restored {
        return Ok(false);
    }
    let applied = state_machine.applied().as_deref().map(records::decode_applied).transpose()?.unwrap_or_default();
    let has_started = applied.last.is_none_or(|last| last.index > 0) || log.bounds().last.is_some();
    let restored: BTreeMap<MemberId, String> = applied.membership.nodes().map(id_and_address).collect();
    let configured: BTreeMap<MemberId, String> = members.iter().map(id_and_address).collect();
    if !has_started && restored != configured {
        let restored = describe(applied.membership.nodes().map(|(_, member)| member));
        let configured = describe(members.values());
        return Err(ConsensusError::Configuration(format!(
            "this data directory was restored for the members {restored}, not for {configured}"
        )));
    }
    Ok(true)
}

fn id_and_address((id, member): (&MemberId, &Member)) -> (MemberId, String) {
    (*id, member.address.clone())
}
