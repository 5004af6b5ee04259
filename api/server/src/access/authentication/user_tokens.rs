//! The authenticators for the tokens of people: static tokens, bootstrap tokens, ID tokens, and those that a webhook knows.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use serde_json::json;
use trireme_kinds::{
    builtin::auth::bootstrap_token::{BootstrapSecret, BootstrapToken, NAME_PREFIX, NAMESPACE},
    names::BuiltIn,
};

use super::{
    authenticator::{Authenticated, Token, TokenAuthenticator, TokenError},
    jwt::unverified_issuer,
};
use crate::{
    access::Access,
    caller::user::UserInfo,
    expiring_cache::{Digest, digest},
    outbound::webhook::{
        review::{Asker, ReviewError},
        review_status::TokenStatus,
    },
};

fn for_this_server(user: Arc<UserInfo>) -> Authenticated {
    Authenticated { user, audiences: None }
}

pub struct StaticTokens;

impl TokenAuthenticator for StaticTokens {
    fn recall(&self, access: &Access, token: &Token<'_>) -> Option<Authenticated> {
        access.config.authentication.token_file.as_ref()?.get().0.get(&token.digest).cloned().map(for_this_server)
    }
}

pub struct BootstrapTokens;

impl TokenAuthenticator for BootstrapTokens {
    fn recall(&self, access: &Access, token: &Token<'_>) -> Option<Authenticated> {
        let known = access.config.authentication.bootstrap_tokens.as_ref()?;
        let given = BootstrapToken::parse(token.text)?;
        let cached = access.objects.cached(BuiltIn::Secrets, &format!("{NAMESPACE}/{NAME_PREFIX}{}", given.id))?;
        let now = access.objects.now();
        if let Some((user, _)) = known.get(&token.digest, now).filter(|(_, revision)| *revision == cached.revision) {
            return Some(for_this_server(user));
        }
        let secret = BootstrapSecret(cached.value());
        // The time that it takes to compare hashes tells nothing about the secret.
        let is_same = digest(secret.token_for("authentication")?.secret.as_bytes()) == digest(given.secret.as_bytes());
        let groups = secret.groups()?;
        if !is_same || now >= secret.expires_at() {
            return None;
        }
        let user = Arc::new(UserInfo { name: secret.user_name(), groups, ..UserInfo::default() }.authenticated());
        known.insert(token.digest, (user.clone(), cached.revision), cached.json.len(), secret.expires_at());
        Some(for_this_server(user))
    }
}

pub struct IdTokens;

#[async_trait]
impl TokenAuthenticator for IdTokens {
    fn recall(&self, access: &Access, token: &Token<'_>) -> Option<Authenticated> {
        access.config.authentication.file.as_ref()?.get().recall(&token.digest, access.objects.now()).map(for_this_server)
    }

    async fn authenticate(&self, access: &Access, token: &Token<'_>) -> Result<Option<Authenticated>, TokenError> {
        let Some(file) = &access.config.authentication.file else { return Ok(None) };
        // Checked as an ID token, the token of a deleted service account would be valid again.
        let is_foreign = |url: &String| access.config.service_accounts.issuers().all(|own| own != url);
        let Some(url) = unverified_issuer(token.text).filter(is_foreign) else { return Ok(None) };
        Ok(file.get().authenticate(&url, token.text, token.digest, access.objects.now()).await?.map(for_this_server))
    }
}

pub struct WebhookTokens;

#[async_trait]
impl TokenAuthenticator for WebhookTokens {
    fn recall(&self, access: &Access, token: &Token<'_>) -> Option<Authenticated> {
        let status = access.config.authentication.webhook.as_ref()?.cached(&review_key(token), access.objects.now())?;
        accepted(&status, token)
    }

    async fn authenticate(&self, access: &Access, token: &Token<'_>) -> Result<Option<Authenticated>, TokenError> {
        let Some(webhook) = &access.config.authentication.webhook else { return Ok(None) };
        let review = || {
            let version = format!("authentication.k8s.io/{}", webhook.settings.version);
            json!({ "apiVersion": version, "kind": "TokenReview", "spec": { "token": token.text, "audiences": token.audiences } })
        };
        match webhook.ask(review_key(token), Asker::Anonymous, access.objects.now(), review).await.as_deref() {
            Ok(TokenStatus { user: None, error: Some(why), .. }) if !why.contains(token.text) => {
                Err(TokenError::Invalid(why.clone()))
            }
            Ok(status) => Ok(accepted(status, token)),
            Err(ReviewError::Busy) => Err(TokenError::Busy),
            Err(ReviewError::Failed) => Err(TokenError::Invalid("the authentication webhook failed".to_owned())),
        }
    }
}

fn review_key(token: &Token<'_>) -> Digest {
    token.audiences.iter().fold(token.digest, |key, audience| digest([key, digest(audience.as_bytes())].as_flattened()))
}

fn accepted(status: &TokenStatus, token: &Token<'_>) -> Option<Authenticated> {
    let wanted = |valid: &Vec<String>| {
        let valid: BTreeSet<&String> = valid.iter().collect();
        token.audiences.iter().filter(|wanted| valid.contains(wanted)).cloned().collect()
    };
    Some(Authenticated { user: status.user.clone()?, audiences: status.audiences.as_ref().map(wanted) })
}
