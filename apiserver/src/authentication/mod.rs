//! Authentication by bearer tokens. Start with [`chain`]. Client certificates are checked once for each connection, in `serve`.

pub mod authenticator;
mod bearer;
mod chain;
pub mod jwt;
mod service_accounts;
