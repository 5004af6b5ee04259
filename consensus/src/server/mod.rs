//! The server for other members. Each group of calls has its own file; `peer_server` connects them to the protocol.

mod elections;
mod forwarding;
mod group;
mod listener;
mod peer_server;
mod replication;
mod response;
mod snapshots;
mod target_check;

pub use elections::ElectionService;
pub use forwarding::ForwardingService;
pub use group::GroupService;
pub use listener::PeerListener;
pub use peer_server::PeerServices;
pub use replication::ReplicationService;
pub use snapshots::SnapshotService;
