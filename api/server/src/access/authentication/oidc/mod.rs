//! The ID tokens of OpenID Connect providers, as an `AuthenticationConfiguration` describes them.

mod claims;
mod file;
mod format;
mod issuer;
mod provider;

pub use file::AuthenticationFile;
