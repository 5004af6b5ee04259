//! What each kind of token implements.

use std::sync::Arc;

use async_trait::async_trait;

pub use super::token_error::TokenError;
use crate::{access::Access, caller::user::UserInfo, expiring_cache::Digest};

/// A bearer token to check. It has no `Debug`, so that it cannot end up in a log.
pub struct Token<'a> {
    pub text: &'a str,
    /// The hash of `text`.
    pub digest: Digest,
    /// The token must be meant for one of these: the audiences in a TokenReview, or else the server's own.
    pub audiences: &'a [String],
}

pub struct Authenticated {
    /// With the group `system:authenticated`: see [`UserInfo::authenticated`].
    pub user: Arc<UserInfo>,
    /// The wanted audiences that the token is meant for. `None` for a token that is only meant for this server.
    pub audiences: Option<Vec<String>>,
}

#[async_trait]
pub trait TokenAuthenticator: Sync {
    /// The response for a valid token, if it needs neither a signature check nor waiting.
    fn recall(&self, access: &Access, token: &Token<'_>) -> Option<Authenticated>;

    /// Runs when no authenticator recalls the token. `None` if the token is of another kind.
    async fn authenticate(&self, _server: &Access, _token: &Token<'_>) -> Result<Option<Authenticated>, TokenError> {
        Ok(None)
    }
}
