//! Authentication by client certificates and bearer tokens. Start with [`chain`].

pub mod authenticator;
pub mod bearer;
pub mod certificate;
mod chain;
pub mod config;
pub mod jwt;
pub mod logins;
pub mod oidc;
pub mod revoked_nodes;
mod service_accounts;
mod session_record;
mod token_error;
pub mod token_file;
mod user_tokens;
