//! Connections between members: mutual TLS, gRPC channels, plain frames, and openraft's network trait over them.

pub mod backoff;
pub mod channel;
pub mod dialer;
pub mod frames;
mod heartbeats;
pub mod network;
mod outgoing_snapshot;
mod peer_metrics;
pub mod protocol;
pub mod questions;
pub mod response_deadline;
pub mod snapshot_sender;
pub mod tls;

pub use backoff::ReconnectBackoff;
pub use channel::{Addressee, Channels, TrafficClass};
pub use dialer::{Dialer, PeerStream, TcpDialer};
pub use network::NetworkFactory;
pub use protocol::FORWARD_MESSAGE_BYTES;
pub use tls::{PeerTls, TlsError};
