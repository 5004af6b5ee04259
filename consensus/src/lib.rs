//! The Raft group of Trireme's masters: openraft over gRPC with mutual TLS, serving one [`trireme_storage::store::Store`].
//!
//! It owns proposals, replication, linearizable reads, leadership, membership and snapshots between members. It knows no
//! Kubernetes kinds and no JSON, and nothing outside it names an openraft type. Start at [`Consensus`]. A write goes through
//! `requests::proposals`, `requests::proposer` (or `requests::forward`, on a follower), `raft::log_store` and
//! `raft::state_machine`; a read through `requests::read`. The life cycle of a member is in `membership::lifecycle`.

#![forbid(unsafe_code)]

mod background;
mod builder;
mod compaction;
mod config;
mod consensus;
mod context;
mod data;
mod error;
mod health;
mod leadership;
mod lease_expiry;
mod member;
mod membership;
mod metrics;
mod raft;
mod requests;
mod status;
mod threads;
mod transport;

pub use config::{Commands, Limits, MasterConfig, Timing, WallClock};
pub use consensus::Consensus;
pub use error::ConsensusError;
pub use leadership::{Leadership, Role};
pub use member::{FolderIds, LOG_FOLDER, Member, STATE_FOLDER};
pub use membership::{
    restore::{Restore, RestoreError, restore},
    rules::Refusal,
};
pub use status::{GroupMember, MemberStatus};
pub use threads::Threads;
pub use transport::{Dialer, PeerStream, PeerTls, TcpDialer, TlsError};
