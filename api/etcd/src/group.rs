//! The interface to the Raft group: its members, this member's progress and alarms, and membership changes. `trireme master`
//! implements it.

use async_trait::async_trait;
use trireme_storage::{model::Term, snapshot::SnapshotSource, store::StoreError};

/// One member of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberInfo {
    pub id: u64,
    /// Empty until the member has started for the first time.
    pub name: String,
    pub peer_urls: Vec<String>,
    /// Empty until the member has started for the first time.
    pub client_urls: Vec<String>,
    /// The availability zone. Empty if unknown.
    pub zone: String,
    /// Whether it receives the log without a vote.
    pub is_learner: bool,
    /// Whether it only votes, and serves no clients.
    pub is_tie_breaker: bool,
    /// The last log entry that a tie-breaker has applied, if it responds.
    pub applied_index: Option<u64>,
}

/// A member to add.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewMember {
    /// `host:port` at which the other members reach it.
    pub address: String,
    /// If empty, the member sets its name when it starts.
    pub name: String,
    /// If empty, the member sets its zone when it starts.
    pub zone: String,
}

/// This member's position in the Raft log, and its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The leader that this member knows of.
    pub leader: Option<u64>,
    pub term: Term,
    /// The index of the last entry known to be committed.
    pub committed: u64,
    pub applied: u64,
    /// Whether this member has no vote.
    pub is_learner: bool,
    /// The size of the store on disk.
    pub size_bytes: u64,
}

/// A problem that a member reports as an etcd alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmKind {
    /// Its disk is full.
    NoSpace,
    /// Its data differs from the majority's.
    Corrupt,
}

/// An active alarm of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alarm {
    pub member_id: u64,
    pub kind: AlarmKind,
}

/// Why a membership change failed.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum GroupError {
    #[error("no member has that id")]
    NotFound,
    #[error("a member with that id already exists")]
    Exists,
    #[error("another member has that address")]
    AddressTaken,
    #[error("the member is not a learner")]
    NotLearner,
    /// A learner has not caught up with the log. Says how far behind it is.
    #[error("{0}")]
    NotReady(String),
    /// The group would lose its quorum. Says how many voters respond.
    #[error("{0}")]
    QuorumLost(String),
    /// A required member does not respond.
    #[error("{0}")]
    Unhealthy(String),
    #[error("another change of the membership is under way")]
    InProgress,
    #[error("no leader could be reached: {0}")]
    NoLeader(String),
    #[error("{0}")]
    Failed(String),
}

/// The Raft group as this member sees it.
#[async_trait]
pub trait Group: Send + Sync + 'static {
    /// The same on every member, and different for each cluster.
    fn cluster_id(&self) -> u64;

    /// The cluster id that the operator chose.
    fn cluster(&self) -> String;

    /// The id of this member.
    fn member_id(&self) -> u64;

    /// The current term. Must be fast, because every response contains it.
    fn term(&self) -> Term;

    /// The leader that this member knows of, unless the member is cut off from the quorum. Must be fast.
    fn leader(&self) -> Option<u64>;

    async fn progress(&self) -> Result<Progress, GroupError>;

    async fn members(&self) -> Vec<MemberInfo>;

    /// Adds a learner. Returns its id, which the group chooses.
    async fn add_learner(&self, member: NewMember) -> Result<u64, GroupError>;

    /// Promotes a learner to a voter in the background, as soon as it has caught up.
    async fn promote_later(&self, id: u64);

    /// Promotes a learner to a voter. Fails if it has not caught up.
    async fn promote(&self, id: u64) -> Result<(), GroupError>;

    async fn remove(&self, id: u64) -> Result<(), GroupError>;

    /// Changes the address (`host:port`) of a member.
    async fn update(&self, id: u64, address: String) -> Result<(), GroupError>;

    /// Transfers the leadership to another voter.
    async fn move_leader(&self, id: u64) -> Result<(), GroupError>;

    /// The active alarms of all members.
    async fn alarms(&self) -> Vec<Alarm>;

    /// A snapshot of this member's state.
    async fn snapshot(&self) -> Result<SnapshotSource, StoreError>;
}
