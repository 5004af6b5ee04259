//! Why a member does not start, and why a change of the group is refused.

use trireme_primitives::member::MemberId;

use crate::{group_rules::Refusal, raft::records::RecordError, transport::TlsError};

/// Why the group, or this member, could not do what was requested.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusError {
    #[error("invalid configuration: {0}")]
    Configuration(String),
    #[error("this data directory belongs to cluster {stored:?}, not to {configured:?}; nothing was changed")]
    OtherCluster { stored: String, configured: String },
    #[error("this data directory belongs to member {stored}, not to {configured}; nothing was changed")]
    OtherMember { stored: MemberId, configured: MemberId },
    #[error(
        "member {0} has a different data directory than the cluster has on record; add it again as a new member under a new id \
         (`trireme member remove {0}`, then `trireme member add`, with this cluster's --data-dir or --endpoints)"
    )]
    LostData(MemberId),
    #[error(
        "this master, member {0}, was removed from the cluster; to use it again, empty its data directory and add it as a new \
         member (`trireme member add` with this cluster's --data-dir or --endpoints)"
    )]
    Removed(MemberId),
    #[error(
        "{name} was restored from another snapshot (revision {theirs}) than this member (revision {own}); restore the same one \
         on every master"
    )]
    OtherInitialState { name: String, own: u64, theirs: u64 },
    #[error(
        "{name} was started for a cluster of {theirs}, and this master for one of {own}; --initial-members must be the same on \
         every master of a new cluster"
    )]
    OtherInitialMembers { name: String, own: String, theirs: String },
    #[error(
        "this master, member {0}, has lost entries of the log that it had acknowledged, as when its disk is reset to an earlier \
         state; it must no longer vote; add it again as a new member under a new id (`trireme member remove {0}`, then \
         `trireme member add`, with this cluster's --data-dir or --endpoints)"
    )]
    RolledBack(MemberId),
    #[error(
        "this version of Trireme is older than the cluster: the masters use commands of version {needed}, but this master \
         supports only up to version {known}; upgrade it to the version of the other masters"
    )]
    TooOld { known: u32, needed: u32 },
    #[error("{0}; a member that has lost a part of its data must not use the rest; add it again as a new member")]
    IncompleteData(&'static str),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Storage(#[from] trireme_storage::store::StoreError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("I/O error: {0}")]
    Io(#[from] std::io::Error),
    /// This member does not lead, and no leader could be reached.
    #[error("no leader could be reached: {0}")]
    NoLeader(String),
    #[error("refused: {0}")]
    Refused(#[from] Refusal),
    #[error("a member is not responding: {0}")]
    Unreachable(String),
    #[error("the leader refused: {0}")]
    RefusedByLeader(String),
    #[error("the consensus core has stopped: {0}")]
    Stopped(String),
}
