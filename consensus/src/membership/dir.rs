//! What the data directory records about this member and the others.
//!
//! Raft is only safe among members that remember their votes and their log. A member whose directory was lost looks like a new
//! one, so every data directory has a random id.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    fail_point,
    log::{LogError, RaftLog},
};

use crate::{
    error::ConsensusError,
    member::{DirIds, Member},
    status::MemberStatus,
};

const OWN_KEY: &str = "folder-id";
const ADMITTED_KEY: &str = "admitted";
const REMOVED_KEY: &str = "removed";
const ROLLED_BACK_KEY: &str = "rolled-back";
const INITIAL_MEMBERS_KEY: &str = "initial-members";

fn known_key(id: MemberId) -> String {
    format!("folder-of/{:016x}", id.0)
}

/// Whether the data directory has a log or a state of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirContent {
    /// It has neither a log nor a vote.
    Empty,
    /// It was restored from a snapshot. Its member must meet the others like a new one.
    Restored,
    /// It has a log or a vote, so its member has taken part already.
    Used,
}

/// The record of one data directory.
pub struct DirRecord {
    log: RaftLog,
    /// The initial list with which this member was started, as text. Another list would have another quorum.
    pub initial_members: String,
    ids: Mutex<DirIds>,
    admitted: AtomicBool,
    /// Notified at each request of a member that knows this one by another directory.
    pub other_dir_expected: Arc<Notify>,
}

impl DirRecord {
    /// Reads the record. A directory without an id gets `new_id`. Blocks.
    ///
    /// # Errors
    /// [`ConsensusError::Removed`] when the member was removed, [`ConsensusError::RolledBack`] when it has lost entries.
    pub fn open(
        log: RaftLog,
        member_id: MemberId,
        new_id: u64,
        content: DirContent,
        members: &BTreeMap<MemberId, Member>,
    ) -> Result<Self, ConsensusError> {
        if log.meta(REMOVED_KEY).map_err(io)?.is_some() {
            return Err(ConsensusError::Removed(member_id));
        }
        if log.meta(ROLLED_BACK_KEY).map_err(io)?.is_some() {
            return Err(ConsensusError::RolledBack(member_id));
        }
        let own = match read_id(&log, OWN_KEY)? {
            Some(own) => own,
            None => {
                fail_point!("bootstrap/own-id/before");
                save(&log, OWN_KEY, &new_id.to_be_bytes())?;
                fail_point!("bootstrap/own-id/after");
                new_id
            }
        };
        let mut known = BTreeMap::new();
        for id in members.keys() {
            if let Some(dir) = read_id(&log, &known_key(*id))? {
                known.insert(*id, dir);
            }
        }
        let admitted = content == DirContent::Used || log.meta(ADMITTED_KEY).map_err(io)?.is_some();
        // The configured list may change once the group is formed.
        let initial_members = if admitted {
            let stored = log.meta(INITIAL_MEMBERS_KEY).map_err(io)?.unwrap_or_default();
            String::from_utf8_lossy(&stored).into_owned()
        } else {
            describe(members.values())
        };
        Ok(Self {
            log,
            initial_members,
            ids: Mutex::new(DirIds { own, known }),
            admitted: AtomicBool::new(admitted),
            other_dir_expected: Arc::default(),
        })
    }

    /// Whether this member may vote and take entries.
    pub fn is_admitted(&self) -> bool {
        self.admitted.load(Ordering::Acquire)
    }

    pub fn ids(&self) -> DirIds {
        self.ids.lock().clone()
    }

    /// Compares what the member `id` reports about itself and this directory with the record, and records its directory. Blocks.
    ///
    /// # Errors
    /// [`ConsensusError::LostData`] when it knows this member by another directory, or has another directory itself;
    /// [`ConsensusError::OtherInitialMembers`] when it was started with another list.
    pub fn record_peer_dir(&self, own_id: MemberId, id: MemberId, status: &MemberStatus) -> Result<(), ConsensusError> {
        let mut ids = self.ids.lock();
        let in_group = status.members.iter().find(|one| one.member_id == own_id).and_then(|one| one.member.dir);
        if status.dirs.known.get(&own_id).copied().or(in_group).is_some_and(|known| known != ids.own) {
            return Err(ConsensusError::LostData(own_id));
        }
        let theirs = &status.initial_members;
        if !theirs.is_empty() && *theirs != self.initial_members {
            let name = status.name.clone();
            let own = self.initial_members.clone();
            return Err(ConsensusError::OtherInitialMembers { name, own, theirs: theirs.clone() });
        }
        match ids.known.get(&id) {
            Some(known) if *known == status.dirs.own => Ok(()),
            Some(_) => Err(ConsensusError::LostData(id)),
            None => {
                fail_point!("bootstrap/known-id/before");
                save(&self.log, &known_key(id), &status.dirs.own.to_be_bytes())?;
                fail_point!("bootstrap/known-id/after");
                ids.known.insert(id, status.dirs.own);
                Ok(())
            }
        }
    }

    /// Records that this member may vote and take entries. Blocks.
    pub fn admit(&self) -> Result<(), ConsensusError> {
        fail_point!("bootstrap/admit/before");
        save(&self.log, INITIAL_MEMBERS_KEY, self.initial_members.as_bytes())?;
        save(&self.log, ADMITTED_KEY, &[])?;
        fail_point!("bootstrap/admit/after");
        self.admitted.store(true, Ordering::Release);
        Ok(())
    }

    /// Records that the group has removed this member. The directory cannot be used again. Blocks.
    pub fn record_removed(&self) -> Result<(), ConsensusError> {
        save(&self.log, REMOVED_KEY, &[])
    }

    /// Records that this member has lost entries. The directory cannot be used again. Blocks.
    pub fn record_rolled_back(&self) -> Result<(), ConsensusError> {
        save(&self.log, ROLLED_BACK_KEY, &[])
    }
}

/// The initial list as text, the same for every order.
pub fn describe<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    let mut members: Vec<String> = members.into_iter().map(|member| format!("{}={}", member.name, member.address)).collect();
    members.sort();
    members.join(",")
}

fn io(error: LogError) -> ConsensusError {
    ConsensusError::Io(std::io::Error::other(error))
}

fn read_id(log: &RaftLog, key: &str) -> Result<Option<u64>, ConsensusError> {
    let Some(stored) = log.meta(key).map_err(io)? else { return Ok(None) };
    let bytes = <[u8; 8]>::try_from(stored.as_ref())
        .map_err(|_| ConsensusError::Configuration(format!("the stored record {key} is damaged")))?;
    Ok(Some(u64::from_be_bytes(bytes)))
}

fn save(log: &RaftLog, key: &str, value: &[u8]) -> Result<(), ConsensusError> {
    log.save_meta(key, Bytes::copy_from_slice(value)).map_err(io)
}
