//! Who a caller is, what it may do, and the record of both. Start with [`check`].
//!
//! A caller is authenticated, impersonated and authorized before the server looks for the resource, so a refusal does not tell
//! what exists. It is known by the certificate of its connection, else by a token. Each kind of token is first asked for a cached
//! result, and only then for a full check. A master verifies the signature of a service account's token once, and looks up its
//! account and its bound object in the watch caches for each request.
//!
//! RBAC decides from an index by namespace and subject, which the feeder of the caches updates in the order of the log. The Node
//! authorizer decides what an agent may read, and the admission plug-in `node_restriction` what it may write.
//!
//! - **Invariant**: the first step of a request removes its token from the headers. Caches hold only hashes of tokens.
//! - **Invariant**: checks of ID tokens and calls of webhooks wait in bounded queues. A cached token never enters one.
//! - **Invariant**: a private signing key never leaves its master (`docs/decisions/012-token-keys.md`).
//! - **Invariant**: a master that misses a token's key or objects catches up with the log before it refuses the token.
//! - **Invariant**: a known user is only refused after a read barrier, so a grant is in force on every master when it is
//!   acknowledged.
//! - **Invariant**: a role only gives access to resources on a master that has passed a read barrier in the last 10 s.
//! - **Invariant**: no request waits for an audit backend, and every event that is lost while the server runs is counted.

pub mod audit;
pub mod authentication;
pub mod authorization;
pub mod check;
pub mod config;
pub mod key_routes;
pub mod service_account;
mod state;
pub mod timer;

pub use state::Access;
