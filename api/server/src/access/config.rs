//! The settings of authentication and authorization.

use super::{authentication::config::AuthenticationConfig, service_account::config::ServiceAccountConfig};
use crate::outbound::webhook::{review::ReviewWebhook, review_status::AccessStatus};

/// Most fields are copied from [`SecurityConfig`](crate::SecurityConfig).
pub struct AccessConfig {
    pub authentication: AuthenticationConfig,
    pub authorization_webhook: Option<ReviewWebhook<AccessStatus>>,
    pub api_audiences: Vec<String>,
    pub service_accounts: ServiceAccountConfig,
    pub has_console: bool,
}
