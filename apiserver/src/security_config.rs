//! The settings of authentication, authorization, audit and encryption.

use crate::{
    audit::Auditor,
    authentication::config::AuthenticationConfig,
    encryption::Encryption,
    limited_resources::LimitedResources,
    pod_security::PodSecurityConfig,
    review_status::AccessStatus,
    review_webhook::ReviewWebhook,
    service_account::config::ServiceAccountConfig,
    watched_file::{WatchedFile, WatchedFiles},
};

#[derive(Default)]
pub struct SecurityConfig {
    /// The files from which the other fields were loaded. The server reloads them when they change.
    pub files: WatchedFiles,
    pub authentication: AuthenticationConfig,
    /// Decides the requests that no other authorizer allows.
    pub authorization_webhook: Option<ReviewWebhook<AccessStatus>>,
    pub auditor: Option<Auditor>,
    pub encryption: Encryption,
    /// A token must be meant for one of these audiences. If there are none, the server takes the issuers of its own tokens.
    pub api_audiences: Vec<String>,
    pub service_accounts: ServiceAccountConfig,
    pub pod_security: WatchedFile<PodSecurityConfig>,
    pub limited_resources: WatchedFile<LimitedResources>,
}
