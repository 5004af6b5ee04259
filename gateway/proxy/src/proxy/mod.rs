//! The process that passes the traffic on.
//!
//! | file | has |
//! | --- | --- |
//! | `process.rs` | its life: the agent's commands, and the change to a newer process |
//! | `privileges.rs` | how it gives up root |
//! | `server.rs`, `sockets.rs` | the ports |
//! | `connection.rs`, `proxy_protocol.rs`, `request_line.rs` | TLS, and the limits of a client's connection |
//! | `exchange.rs`, `filter_chain.rs`, `forward.rs` | one request: its route, its filters, and its way to an endpoint |
//! | `auth_request.rs`, `external_auth/`, `client_check.rs` | the filters that authenticate clients |
//! | `upload.rs`, `spool.rs`, `mirror.rs` | the body of a request, and copies of it |
//! | `effects.rs`, `download.rs`, `error_pages.rs`, `gzip.rs`, `throttle.rs` | the response |
//! | `streams.rs` | connections that are passed on as they are |

mod access_log;
mod auth_request;
mod client_check;
mod connection;
mod context;
mod download;
mod effects;
mod error_pages;
mod exchange;
mod external_auth;
mod filter_chain;
mod forward;
mod gzip;
mod mirror;
mod privileges;
mod process;
mod proxy_protocol;
mod record;
mod refusal;
mod request_line;
mod server;
mod sockets;
mod spool;
mod streams;
mod throttle;
mod upload;

pub use context::Limits;
pub use process::Proxy;
pub use server::Server;
