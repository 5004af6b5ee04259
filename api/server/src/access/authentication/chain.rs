//! Finds out who sends a request: by its client certificate, else by its token, else it is anonymous.

use http::request::Parts;
use trireme_kinds::status::Status;

use super::{
    authenticator::{Authenticated, Token, TokenAuthenticator, TokenError},
    bearer,
    logins::Sessions,
    service_accounts::ServiceAccounts,
    user_tokens::{BootstrapTokens, IdTokens, StaticTokens, WebhookTokens},
};
use crate::{
    access::Access,
    caller::{context::RequestContext, user::ANONYMOUS},
    expiring_cache::digest,
};

/// Enough for an ID token with a thousand groups. Longer tokens are not hashed, parsed or sent to the webhook.
const TOKEN_LIMIT_BYTES: usize = 64 * 1024;
const INVALID: &str = "invalid bearer token";

/// In the order of Kubernetes, which has no sessions. The first that accepts a token wins.
static AUTHENTICATORS: &[&dyn TokenAuthenticator] =
    &[&StaticTokens, &ServiceAccounts, &BootstrapTokens, &IdTokens, &Sessions, &WebhookTokens];

impl Access {
    /// `context` has the user of the connection. Removes all credentials from the headers.
    pub async fn authenticate(&self, context: RequestContext, request: &mut Parts) -> Result<RequestContext, Status> {
        let token = bearer::take_token(&mut request.headers);
        if context.user.name != ANONYMOUS {
            return Ok(context);
        }
        let Some(token) = token.map_err(|_| Status::unauthorized())? else {
            let is_allowed = self.config.authentication.allows_anonymous(request.uri.path());
            return if is_allowed { Ok(context) } else { Err(Status::unauthorized()) };
        };
        match self.authenticate_token(&token, &[]).await {
            Ok(Authenticated { user, .. }) => Ok(RequestContext { user, ..context }),
            Err(error) => {
                tracing::debug!(?error, "refused a token");
                Err(error.into())
            }
        }
    }

    /// Without `audiences`, the token must be meant for this server.
    pub async fn authenticate_token(&self, text: &str, audiences: &[String]) -> Result<Authenticated, TokenError> {
        if text.len() > TOKEN_LIMIT_BYTES {
            return Err(TokenError::Invalid(INVALID.to_owned()));
        }
        let own = &self.config.api_audiences;
        let token =
            Token { text, digest: digest(text.as_bytes()), audiences: if audiences.is_empty() { own } else { audiences } };
        let is_wanted = |found: &Authenticated| match &found.audiences {
            _ if token.audiences.is_empty() => true,
            Some(audiences) => !audiences.is_empty(),
            None => token.audiences.iter().any(|wanted| own.contains(wanted)),
        };
        if let Some(found) = AUTHENTICATORS.iter().find_map(|kind| kind.recall(self, &token).filter(is_wanted)) {
            return Ok(found);
        }
        let mut errors = Vec::new();
        for kind in AUTHENTICATORS {
            match kind.authenticate(self, &token).await {
                Ok(Some(found)) if is_wanted(&found) => return Ok(found),
                Ok(_) => {}
                Err(TokenError::Invalid(why)) => errors.push(why),
                Err(busy) => return Err(busy),
            }
        }
        Err(TokenError::Invalid(if errors.is_empty() {
            INVALID.to_owned()
        } else {
            format!("[{INVALID}, {}]", errors.join(", "))
        }))
    }
}
