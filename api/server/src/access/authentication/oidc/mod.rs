//! The ID tokens of OpenID Connect providers, as an `AuthenticationConfiguration` describes them.

mod claims;
mod errors;
mod file;
mod format;
mod issuer;
mod provider;

pub use file::AuthenticationFile;

pub use errors::AuthenticationConfigError;
