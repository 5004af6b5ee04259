//! Requests and renews the tokens of a pod's service account (KEP-1205).

use std::{collections::BTreeMap, time::Duration};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::{
    authentication::v1::{BoundObjectReference, TokenRequest, TokenRequestSpec},
    core::v1::{Pod, ServiceAccount, ServiceAccountTokenProjection},
};
use kube::{Api, Client, api::PostParams};

use crate::pod::model::spec;

/// The pod's worker waits for the response, and it must also restart containers while no master responds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenRequestError {
    #[error("the API server did not respond in time")]
    Timeout,
    #[error("{message}")]
    Api { message: String },
    #[error("the response has no token")]
    EmptyResponse,
}

/// The request for a token failed, and there is no earlier token to use instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed to fetch token: {0}")]
pub struct NoToken(TokenRequestError);

/// The audience and the lifetime of a token.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenKey {
    pub audience: Option<String>,
    pub seconds: i64,
}

impl TokenKey {
    pub fn of(source: &ServiceAccountTokenProjection) -> Self {
        Self::new(source.audience.as_deref(), source.expiration_seconds)
    }

    pub fn new(audience: Option<&str>, seconds: Option<i64>) -> Self {
        Self { audience: audience.filter(|audience| !audience.is_empty()).map(str::to_owned), seconds: seconds.unwrap_or(3600) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    pub text: String,
    /// When to request another token.
    pub renew_at: Timestamp,
}

impl Token {
    /// A token is renewed after 80 % of its lifetime, but at the latest after a day (`pkg/kubelet/token/token_manager.go`).
    fn new(text: String, issued_at: Timestamp, lifetime_seconds: i64) -> Token {
        let renew_after = (SignedDuration::from_secs(lifetime_seconds.max(0)) / 5 * 4).min(SignedDuration::from_hours(24));
        Token { text, renew_at: issued_at.checked_add(renew_after).unwrap_or(issued_at) }
    }
}

/// Each token of a pod, or why there is none.
pub type Tokens = BTreeMap<TokenKey, Result<Token, NoToken>>;

/// The known token, or a new one if it is time for that. The known one stays in use when the request fails.
pub async fn current(client: &Client, pod: &Pod, key: &TokenKey, known: &Tokens, now: Timestamp) -> Result<Token, NoToken> {
    match known.get(key) {
        Some(Ok(token)) if now < token.renew_at => Ok(token.clone()),
        Some(Ok(token)) => request(client, pod, key, now).await.or_else(|error| {
            tracing::warn!(
                pod = pod.metadata.name,
                error = error.to_string(),
                "failed to renew a service account token; retrying"
            );
            Ok(token.clone())
        }),
        _ => request(client, pod, key, now).await.map_err(NoToken),
    }
}

async fn request(client: &Client, pod: &Pod, key: &TokenKey, now: Timestamp) -> Result<Token, TokenRequestError> {
    let response = issue(client, pod, key).await?;
    // The server may shorten the lifetime. Unlike the time of expiry, it does not depend on the server's clock.
    let seconds = response.spec.and_then(|spec| spec.expiration_seconds).unwrap_or(key.seconds);
    let text = response.status.and_then(|status| status.token).ok_or(TokenRequestError::EmptyResponse)?;
    Ok(Token::new(text, now, seconds))
}

/// Asks the API server for a new token that ends with the pod.
///
/// # Errors
/// If the request fails or times out.
pub async fn issue(client: &Client, pod: &Pod, key: &TokenKey) -> Result<TokenRequest, TokenRequestError> {
    let accounts: Api<ServiceAccount> = Api::namespaced(client.clone(), pod.metadata.namespace.as_deref().unwrap_or_default());
    let spec = spec(pod);
    let options = PostParams::default();
    let request = TokenRequest {
        spec: Some(TokenRequestSpec {
            audiences: key.audience.clone().map(|audience| vec![audience]),
            expiration_seconds: Some(key.seconds),
            bound_object_ref: Some(BoundObjectReference {
                api_version: Some("v1".to_owned()),
                kind: Some("Pod".to_owned()),
                name: pod.metadata.name.clone(),
                uid: pod.metadata.uid.clone(),
            }),
        }),
        ..TokenRequest::default()
    };
    let requesting = accounts.create_token_request(spec.service_account_name.as_deref().unwrap_or("default"), &options, &request);
    let response = tokio::time::timeout(REQUEST_TIMEOUT, requesting).await.map_err(|_| TokenRequestError::Timeout)?;
    response.map_err(|error| TokenRequestError::Api { message: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_renewed_before_they_expire() {
        let at = |second| Timestamp::from_second(second).unwrap();
        for (lifetime, renewed_after) in [(3600, 2880), (1_000_000, 86400), (-990, 0)] {
            assert_eq!(Token::new(String::new(), at(1000), lifetime).renew_at, at(1000 + renewed_after));
        }
    }
}
