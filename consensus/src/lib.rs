//! The Raft group of Trireme's masters: openraft over gRPC with mutual TLS, serving one [`trireme_storage::store::Store`].
//!
//! It owns proposals, replication, linearizable reads, leadership, membership and snapshots between members. It knows no
//! Kubernetes kinds and no JSON, and nothing outside it names an openraft type. Start at [`Consensus`]. A write goes through
//! `requests::proposals`, `requests::proposer` (or `requests::forward`, on a follower), `raft::log_store` and
//! `raft::state_machine`; a read through `requests::read`. The life cycle of a member is in `membership::lifecycle`.
//!
//! # When the leader fails
//!
//! A follower stands for election when it has heard nothing for the leader lease plus its own election timeout. It skips the
//! lease, but not the timeout, if the leader's machine refuses connections (`requests::forward`). A proposal that has certainly
//! not reached the log is retried on the new leader. A proposal that was sent without a response fails with
//! `StoreError::Unknown`, because it may still be committed, and is never sent again. [`Leadership`] announces the new leader
//! once it has applied everything that earlier leaders committed. The `trireme` crate then starts the scheduler and the
//! controllers on that master (`master::leader`).
//!
//! # Life cycle of a member
//!
//! A member of the initial list of a new cluster starts as `Bootstrapping`, one that is added later as `Joining`, and one that
//! took part before as `Active`. `docs/decisions/007-member-identity.md` explains why data directories have ids.
//!
//! - **Bootstrapping**: waits until all members of the initial list run, records the ids of their data directories, and forms the
//!   group with them.
//! - **Joining**: registers with the leader until the group has recorded its data directory.
//! - **Active**: votes, takes entries and serves. It registers again every two seconds, to learn whether it was removed.
//! - **Removed**: ends. The group has removed it, knows it by another data directory, or uses commands that it does not know; or
//!   it has lost entries that it had acknowledged.
//! - **Invariant**: a member of the initial list that counts the vote or the entries of another one has the id of that one's
//!   directory on disk.
//! - **Invariant**: a member that joins later votes and takes entries only when the replicated membership contains its directory.
//!
//! # Membership changes
//!
//! Any member accepts a change, and the leader makes it, one at a time (`membership::changes`). A new leader finishes what an
//! earlier one left unfinished. The membership also says which commands each member knows. So masters can be upgraded one after
//! the other, in any order, and a new command works when all of them know it.
//!
//! - **Invariant**: no change leaves the voters without a living quorum (`group_rules`).
//! - **Invariant**: a leader proposes no command that a member does not know. A member that knows fewer commands than the group
//!   uses ends.
//!
//! # Corrupt data, full disks, hanging members
//!
//! `health` has what can go wrong with one member, and `monitors` acts on it. A member whose state differs from that of the
//! majority records that, stops serving, and hands the leadership over. A leader without space hands over to a member that has
//! some. If no quorum has space, it refuses writes; those that free space are accepted as long as possible. A member without
//! space takes no entries, so no accepted entry waits for space, and votes and heartbeats continue. A member that does not answer
//! its leader's heartbeats logs what it waits for. Leases expire by the time that has passed on the leader, never by the wall
//! clock (`lease_expiry`).
//!
//! - **Invariant**: a member that has recorded a divergence returns none of its data, and is never elected.
//! - **Invariant**: no type of openraft leaves this crate, and none is written to disk or sent to other members. Our own records
//!   and messages are.

#![forbid(unsafe_code)]

mod background;
mod builder;
mod compaction;
mod config;
mod consensus;
mod context;
mod data;
mod error;
mod group_rules;
mod health;
mod leadership;
mod lease_expiry;
mod log_purge;
mod member;
mod membership;
mod metrics;
mod monitors;
mod proposal;
mod raft;
mod raft_builder;
mod requests;
mod server;
mod status;
mod status_reporter;
mod threads;
mod timing;
mod transport;

pub use config::{Commands, Limits, MasterConfig, WallClock};
pub use consensus::Consensus;
pub use error::ConsensusError;
pub use group_rules::Refusal;
pub use leadership::{Leadership, Role};
pub use member::{DirIds, LOG_DIR, Member, STATE_DIR};
pub use membership::{
    restore::{Restore, RestoreError, restore},
    salvage::salvage,
};
pub use status::{DiskUse, GroupMember, MemberStatus};
pub use threads::Threads;
pub use timing::Timing;
pub use transport::{Dialer, PeerStream, PeerTls, TcpDialer, TlsError};
