//! Limits and metadata that both ends of a connection use.

use futures::stream::BoxStream;
use tonic::Status;
use trireme_primitives::member::MemberId;
use trireme_storage::codec;

/// The requests or the responses of a call that streams them.
pub type MessageStream<T> = BoxStream<'static, Result<T, Status>>;

/// The protocols that TLS negotiates (ALPN). Masters up to 0.3.0 know only gRPC.
pub const GRPC: &[u8] = b"h2";
pub const FRAMES: &[u8] = b"trireme-frames";

/// A message takes waiting proposals, or their outcomes, up to this many bytes, and one more.
pub const FORWARD_MESSAGE_BYTES: usize = 1 << 20;
/// The largest message holds the largest record, after others that alone would not have filled it, and their encoding.
pub const MAX_MESSAGE_BYTES: usize = codec::LIMIT_BYTES + 2 * FORWARD_MESSAGE_BYTES;

/// Request metadata that names the cluster and the member that a request is for. The server refuses requests for others.
pub const CLUSTER_HEADER: &str = "trireme-cluster";
pub const TARGET_HEADER: &str = "trireme-target";
/// The target of a member that joins, which does not know yet which member has which address.
pub const ANY_MEMBER: MemberId = MemberId(0);
/// The data directory of the target, if the sender knows it: by mistake, an id may come back with another directory.
pub const DIR_HEADER: &str = "trireme-folder";
