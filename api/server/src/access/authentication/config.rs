//! The ways in which people can prove who they are, besides certificates. All are off by default.

use std::sync::Arc;

use trireme_storage::model::Revision;

use super::{oidc::AuthenticationFile, token_file::TokenFile};
use crate::{
    caller::user::UserInfo,
    expiring_cache::ExpiringCache,
    outbound::webhook::{review::ReviewWebhook, review_status::TokenStatus},
    watched_file::WatchedFile,
};

#[derive(Default)]
pub struct AuthenticationConfig {
    /// If this is set, no file can allow anonymous requests.
    pub refuses_anonymous: bool,
    pub token_file: Option<WatchedFile<TokenFile>>,
    pub bootstrap_tokens: Option<BootstrapTokenCache>,
    pub file: Option<WatchedFile<AuthenticationFile>>,
    pub webhook: Option<ReviewWebhook<TokenStatus>>,
}

/// The users of valid tokens, each with the revision of its Secret.
pub type BootstrapTokenCache = ExpiringCache<(Arc<UserInfo>, Revision)>;

impl AuthenticationConfig {
    pub(super) fn allows_anonymous(&self, path: &str) -> bool {
        !self.refuses_anonymous && self.file.as_ref().is_none_or(|file| file.get().allows_anonymous(path))
    }
}
