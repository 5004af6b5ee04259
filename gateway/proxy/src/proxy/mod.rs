//! The process that passes the traffic on.
//!
//! | file | has |
//! | --- | --- |
//! | `process.rs` | its life: the agent's commands, and the change to a newer process |
//! | `privileges.rs` | how it gives up root |
//! | `server.rs`, `sockets.rs` | the ports |
//! | `connection.rs` | TLS, and the limits of a client's connection |
//! | `exchange.rs`, `steps.rs`, `forward.rs` | one request: its route, its filters, and its way to an endpoint |
//! | `streams.rs` | connections that are passed on as they are |

mod access_log;
mod body;
mod connection;
mod context;
mod exchange;
mod forward;
mod privileges;
mod process;
mod refusal;
mod server;
mod sockets;
mod steps;
mod streams;

pub use context::Limits;
pub use process::Proxy;
pub use server::Server;
