//! Checks the tokens of service accounts. Only the signature is cached: each request checks the key, the time and the objects.

use std::sync::Arc;

use async_trait::async_trait;
use jiff::Timestamp;
use trireme_kinds::status::Status;
use trireme_schema::json::Json;

use super::{
    authenticator::{Authenticated, Token, TokenAuthenticator, TokenError},
    jwt::{Jwt, read_key, unverified_issuer},
};
use crate::access::{
    Access,
    service_account::{claims::LEGACY_ISSUER, key_ring::KeyRecord, verified::VerifiedToken},
};

const BAD_SIGNATURE: &str = "service account token is not signed by a trusted key";

pub struct ServiceAccounts;

#[async_trait]
impl TokenAuthenticator for ServiceAccounts {
    fn recall(&self, access: &Access, token: &Token<'_>) -> Option<Authenticated> {
        let now = access.objects.now();
        let verified = access.verified_tokens.get(&token.digest, now)?;
        access.key_ring.recently_trusted(&verified.key_id, now)?;
        let audiences = verified.check_claims(token.audiences, now).ok()?;
        has_its_objects(access, &verified, now).then(|| Authenticated { user: verified.user.clone(), audiences })
    }

    async fn authenticate(&self, access: &Access, token: &Token<'_>) -> Result<Option<Authenticated>, TokenError> {
        let now = access.objects.now();
        let Some(verified) = verify(access, token, now).await? else { return Ok(None) };
        let audiences = verified.check_claims(token.audiences, now).map_err(|error| TokenError::Invalid(error.to_string()))?;
        if !has_its_objects(access, &verified, now) {
            // Another master may have issued the token a moment ago.
            access.objects.catch_up().await.map_err(unavailable)?;
            if !has_its_objects(access, &verified, now) {
                return Err(TokenError::Invalid("service account token has been invalidated".to_owned()));
            }
        }
        Ok(Some(Authenticated { user: verified.user.clone(), audiences }))
    }
}

fn has_its_objects(access: &Access, token: &VerifiedToken, now: Timestamp) -> bool {
    token.has_its_objects(|resource, path| access.objects.cached(resource, path), now)
}

/// `None` for a token of another issuer.
async fn verify(access: &Access, token: &Token<'_>, now: Timestamp) -> Result<Option<Arc<VerifiedToken>>, TokenError> {
    if let Some(verified) = access.verified_tokens.get(&token.digest, now) {
        return find_key(access, &verified.key_id, now).await.map(|_| Some(verified));
    }
    // Parsed claims can be large, so they are not kept while an unknown caller waits for the store.
    let own = unverified_issuer(token.text).filter(|issuer| is_own_issuer(access, issuer)).and_then(|_| Jwt::parse(token.text));
    let Some(mut key_id) = own.map(|jwt| jwt.header["kid"].text().to_owned()) else { return Ok(None) };
    if key_id.is_empty() {
        key_id = search_key_id(access, token, now).await?;
    }
    let key = read_key(&find_key(access, &key_id, now).await?.value["jwk"]);
    let jwt = Jwt::parse(token.text).filter(|jwt| key.is_some_and(|key| jwt.is_signed_by(&key)));
    let jwt = jwt.ok_or_else(bad_signature)?;
    let verified = Arc::new(VerifiedToken::new(&key_id, &jwt.claims, token.digest));
    let bytes = token.text.len() + jwt.audiences().count() * size_of::<String>();
    access.verified_tokens.insert(token.digest, verified.clone(), bytes, Timestamp::MAX);
    Ok(Some(verified))
}

/// The tokens in Secrets from before Kubernetes 1.16 name no key. Only imported keys can have signed them.
async fn search_key_id(access: &Access, token: &Token<'_>, now: Timestamp) -> Result<String, TokenError> {
    let records = access.key_records().await.map_err(unavailable)?;
    let jwt = Jwt::parse(token.text).ok_or_else(bad_signature)?;
    for record in records.iter().filter(|record| record.is_trusted(now) && record.is_imported()) {
        if read_key(&record.value["jwk"]).is_some_and(|key| jwt.is_signed_by(&key)) {
            return Ok(record.value.at("jwk.kid").text().to_owned());
        }
    }
    Err(bad_signature())
}

async fn find_key(access: &Access, id: &str, now: Timestamp) -> Result<Arc<KeyRecord>, TokenError> {
    if let Some(record) = access.trusted_key(id, now).await.map_err(unavailable)? {
        return Ok(record);
    }
    // Another master may have published the key a moment ago.
    access.objects.catch_up().await.map_err(unavailable)?;
    access.trusted_key(id, now).await.map_err(unavailable)?.ok_or_else(bad_signature)
}

/// The token may be valid, so the client must not get 401.
fn unavailable(status: Status) -> TokenError {
    tracing::debug!(%status, "failed to check a service account token");
    TokenError::Busy
}

fn is_own_issuer(access: &Access, issuer: &str) -> bool {
    issuer == LEGACY_ISSUER || access.config.service_accounts.issuers().any(|own| own == issuer)
}

fn bad_signature() -> TokenError {
    TokenError::Invalid(BAD_SIGNATURE.to_owned())
}
