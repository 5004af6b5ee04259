//! A checked `AuthenticationConfiguration`, with the tokens that it has accepted. New content starts with an empty cache.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Weak},
    time::Duration,
};

use jiff::Timestamp;
use serde_json::Value;
use trireme_primitives::clock::Clock;
use trireme_text::yaml;
use trireme_x509::PublicKey;

use super::{
    errors::AuthenticationConfigError,
    format::{Anonymous, Configuration},
    issuer::{IdTokenError, Issuer},
    provider::{Keys, Provider},
};
use crate::{
    access::authentication::token_error::TokenError,
    caller::user::UserInfo,
    expiring_cache::{Digest, ExpiringCache},
    limits::{bounded_queue::BoundedQueue, work_pool::run_blocking},
    watched_file::WatchedFile,
};

const ISSUERS_LIMIT: usize = 64;
const KEYS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub struct AuthenticationFile {
    /// By URL.
    issuers: HashMap<String, Arc<Issuer>>,
    anonymous: Option<Anonymous>,
    accepted: ExpiringCache<Accepted>,
    /// Forged tokens can keep only one thread busy.
    checks: BoundedQueue,
}

#[derive(Clone)]
struct Accepted {
    user: Arc<UserInfo>,
    provider: Arc<Provider>,
    /// The token is checked again when the provider has other keys.
    keys: Weak<Vec<(String, PublicKey)>>,
}

impl AuthenticationFile {
    /// The supported signatures.
    pub const ALGORITHMS: [&str; 9] = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512"];

    /// Parses one version of a file after another.
    pub fn parser() -> impl FnMut(&str) -> Result<Self, AuthenticationConfigError> + Send {
        let mut known = Vec::new();
        move |text| {
            let fields: Configuration = yaml::from_str(text)?;
            let version = fields.api_version.strip_prefix("apiserver.config.k8s.io/");
            if fields.kind != "AuthenticationConfiguration" || !matches!(version, Some("v1" | "v1beta1" | "v1alpha1")) {
                return Err(AuthenticationConfigError::WrongType);
            }
            let file = Self::new(fields, &Self::ALGORITHMS.map(str::to_owned), &known)?;
            known = file.issuers.values().map(|issuer| issuer.provider.clone()).collect();
            Ok(file)
        }
    }

    /// A configuration with one item in `jwt`.
    ///
    /// # Errors
    /// With the path of the wrong field.
    pub fn of_issuer(item: Value, algorithms: &[String]) -> Result<Self, AuthenticationConfigError> {
        let item = serde_json::from_value(item)?;
        Self::new(Configuration { jwt: Some(vec![item]), ..Configuration::default() }, algorithms, &[])
    }

    fn new(fields: Configuration, algorithms: &[String], known: &[Arc<Provider>]) -> Result<Self, AuthenticationConfigError> {
        if fields.anonymous.as_ref().is_some_and(|anonymous| !anonymous.enabled && !anonymous.conditions.is_empty()) {
            return Err(AuthenticationConfigError::AnonymousConditions);
        }
        let mut issuers = HashMap::new();
        for (index, item) in fields.jwt.into_iter().flatten().enumerate() {
            let issuer =
                Issuer::new(&item, algorithms, known).map_err(|error| AuthenticationConfigError::Issuer { index, error })?;
            if issuers.insert(item.issuer.url, Arc::new(issuer)).is_some() || index == ISSUERS_LIMIT {
                return Err(AuthenticationConfigError::RepeatedOrTooManyIssuers { index, limit: ISSUERS_LIMIT });
            }
        }
        Ok(Self { issuers, anonymous: fields.anonymous, accepted: ExpiringCache::default(), checks: BoundedQueue::new(1) })
    }

    pub(crate) fn allows_anonymous(&self, path: &str) -> bool {
        self.anonymous.as_ref().is_none_or(|Anonymous { enabled, conditions }| {
            *enabled && (conditions.is_empty() || conditions.iter().any(|condition| condition.path == path))
        })
    }

    /// The first audience of each issuer, by its URL.
    pub(crate) fn client_ids(&self) -> BTreeMap<String, String> {
        self.issuers.iter().filter_map(|(url, issuer)| Some((url.clone(), issuer.audiences.first()?.clone()))).collect()
    }

    pub(crate) fn recall(&self, token: &Digest, now: Timestamp) -> Option<Arc<UserInfo>> {
        let Accepted { user, provider, keys } = self.accepted.get(token, now)?;
        (keys.as_ptr() == Arc::as_ptr(&provider.keys())).then_some(user)
    }

    /// `url` is the token's claim `iss`. `None` if that issuer is not in the file.
    pub(crate) async fn authenticate(
        &self,
        url: &str,
        token: &str,
        digest: Digest,
        now: Timestamp,
    ) -> Result<Option<Arc<UserInfo>>, TokenError> {
        // Google leaves out the scheme in some of its tokens.
        let url = if url == "accounts.google.com" { "https://accounts.google.com" } else { url };
        let Some(issuer) = self.issuers.get(url) else { return Ok(None) };
        let provider = issuer.provider.clone();
        let mut keys = provider.keys();
        let mut verified = self.verify(issuer.clone(), token, keys.clone(), now).await.ok_or(TokenError::Busy)?;
        if let Err(IdTokenError::Signature) = verified {
            provider.refresh(now).await;
            if !Arc::ptr_eq(&keys, &provider.keys()) {
                keys = provider.keys();
                verified = self.verify(issuer.clone(), token, keys.clone(), now).await.ok_or(TokenError::Busy)?;
            }
        }
        if keys.is_empty() {
            return Err(TokenError::Invalid("oidc: authenticator not initialized".to_owned()));
        }
        let (user, expires_at) = verified.map_err(|error| TokenError::Invalid(format!("oidc: {error}")))?;
        let texts = user.extra.values().flatten().chain(&user.groups).chain([&user.name, &user.uid]);
        let bytes = token.len().max(texts.map(|text| size_of::<String>() + text.len()).sum());
        let user = Arc::new(user);
        self.accepted.insert(digest, Accepted { user: user.clone(), provider, keys: Arc::downgrade(&keys) }, bytes, expires_at);
        Ok(Some(user))
    }

    /// `None` if too many tokens are waiting.
    async fn verify(
        &self,
        issuer: Arc<Issuer>,
        token: &str,
        keys: Keys,
        now: Timestamp,
    ) -> Option<Result<(UserInfo, Timestamp), IdTokenError>> {
        let running = self.checks.enter().await?;
        let token = token.to_owned();
        run_blocking(move || {
            let _running = running;
            Some(issuer.verify(&token, &keys, now))
        })
        .await
    }

    /// Fetches keys before the first token needs them, and keeps them current.
    pub(crate) async fn refresh_keys_periodically(file: WatchedFile<Self>, clock: Arc<dyn Clock>) {
        loop {
            for issuer in file.get().issuers.values() {
                issuer.provider.refresh_if_due(clock.now());
            }
            tokio::time::sleep(KEYS_CHECK_INTERVAL).await;
        }
    }
}
