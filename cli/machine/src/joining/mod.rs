//! How machines enter a cluster, and keep their certificates current.
//!
//! A new machine has only a token. It fetches the CA's certificate without trusting the server, and compares it with the
//! token's pin. Then it shows the token to a server with a certificate of that CA. It also sends a secret of its own, which
//! the masters record with its name. With that secret it gets new certificates and reports changes, until an administrator
//! removes the record, which also revokes the certificates that it has.

mod admission;
mod call_back;
pub(crate) mod client;
pub(crate) mod messages;
mod node_takeover;
pub(crate) mod pending;
pub(crate) mod preflight;
mod records;
pub mod renewal;
pub mod revocations;
mod routes;
pub mod server;
mod stored;
pub mod succession;
pub(crate) mod token;
pub(crate) mod token_records;
pub mod tunnel;
