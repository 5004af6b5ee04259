//! The settings of authentication, authorization, audit and encryption.

use crate::{service_account::config::ServiceAccountConfig, watched_file::WatchedFiles};

#[derive(Default)]
pub struct SecurityConfig {
    /// The files from which the other fields were loaded. The server reloads them when they change.
    pub files: WatchedFiles,
    /// A token must be meant for one of these audiences. If there are none, the server takes the issuers of its own tokens.
    pub api_audiences: Vec<String>,
    pub service_accounts: ServiceAccountConfig,
}
