//! The tokens of service accounts: their claims, the keys that sign them, and the documents with which others verify them.
//! `subresource::token` and `reconcile::token_secrets` issue tokens, and `authentication::service_accounts` checks them.

pub mod claims;
pub mod config;
pub mod key_ring;
mod key_store;
pub mod signing_key;
pub mod verified;

/// The lifetime that the default volume of a pod asks for. The odd number marks tokens whose lifetime the server may extend.
pub const POD_TOKEN_SECONDS: i64 = 3607;
