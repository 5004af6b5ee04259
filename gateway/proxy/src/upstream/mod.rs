//! The endpoints of backends, and the connections to them.

mod endpoint;
mod pool;
mod tls;

pub use endpoint::{Endpoint, Lease, RequestBody, SendError, Stream};
pub use pool::{Pool, Pools};
