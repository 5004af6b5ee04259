//! The endpoints of backends, and the connections to them.

mod endpoint;
mod guard;
mod pool;
mod request;
mod shared_connection;
mod tls;

pub use endpoint::{ConnectionGuard, Endpoint, MAX_HEADERS, SendError};
pub use pool::{EndpointChoice, Pool, Pools};
pub use request::for_pool;
pub use shared_connection::Stream;
