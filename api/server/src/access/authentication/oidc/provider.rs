//! The public keys of one provider. They stay in force while the provider cannot be reached.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Uri};
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::{sync::Semaphore, time::timeout};
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;
use trireme_schema::{json::Json, parse::parse_json};
use trireme_x509::PublicKey;

use super::{errors::IssuerConfigError, format::IssuerFields};
use crate::{
    access::authentication::jwt,
    http::body::BoxError,
    outbound::webhook::{
        connections::Client,
        exchange,
        exchange::{CONFIGURED_SERVERS, Refused},
        redirects::{self, Hop},
    },
};

/// A key that the provider has withdrawn is accepted for at most this long.
const REFRESH_INTERVAL: SignedDuration = SignedDuration::from_mins(5);
/// Forged tokens cause at most one fetch in this time.
const RETRY_INTERVAL: SignedDuration = SignedDuration::from_secs(5);
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
const WAITING_LIMIT: usize = 256;
/// A token without a key id is checked against all keys.
const KEYS_LIMIT: usize = 100;
const DOCUMENT_LIMIT_BYTES: usize = 1 << 20;

/// With their ids. The `Arc` is only replaced when the keys change.
pub type Keys = Arc<Vec<(String, PublicKey)>>;

pub struct Provider {
    fields: IssuerFields,
    discovery_url: Uri,
    tls: TlsConnector,
    waiting: Semaphore,
    state: Mutex<FetchedKeys>,
}

#[derive(Default)]
struct FetchedKeys {
    keys: Keys,
    fetched_at: Timestamp,
    tried_at: Timestamp,
    /// Cancelled when the running fetch has ended.
    fetch: Option<CancellationToken>,
    error: Option<String>,
}

impl Provider {
    pub fn new(fields: &IssuerFields) -> Result<Self, IssuerConfigError> {
        let usual = plain_url("url", &format!("{}/.well-known/openid-configuration", fields.url.trim_end_matches('/')))?;
        let trusting = exchange::trusting(fields.certificate_authority.as_bytes());
        Ok(Self {
            fields: fields.clone(),
            discovery_url: if fields.discovery_url.is_empty() {
                usual
            } else {
                plain_url("discoveryURL", &fields.discovery_url)?
            },
            tls: Arc::new(trusting.map_err(IssuerConfigError::Ca)?.with_no_client_auth()).into(),
            waiting: Semaphore::new(WAITING_LIMIT),
            state: Mutex::default(),
        })
    }

    pub fn is_described_by(&self, other: &IssuerFields) -> bool {
        let own = &self.fields;
        own.url == other.url
            && own.discovery_url == other.discovery_url
            && own.certificate_authority == other.certificate_authority
    }

    pub fn keys(&self) -> Keys {
        self.state.lock().keys.clone()
    }

    pub fn refresh_if_due(self: &Arc<Self>, now: Timestamp) {
        let fetched_at = self.state.lock().fetched_at;
        if now.duration_since(fetched_at).abs() >= REFRESH_INTERVAL {
            self.start_fetch(now);
        }
    }

    /// Fetches the keys, unless that was tried a moment ago.
    pub async fn refresh(self: &Arc<Self>, now: Timestamp) {
        if let (Some(fetch), Ok(_waiting)) = (self.start_fetch(now), self.waiting.try_acquire()) {
            fetch.cancelled().await;
        }
    }

    /// The fetch has a task of its own, so that no client can cancel it.
    fn start_fetch(self: &Arc<Self>, now: Timestamp) -> Option<CancellationToken> {
        let mut state = self.state.lock();
        if state.fetch.is_none() && now.duration_since(state.tried_at).abs() >= RETRY_INTERVAL {
            state.tried_at = now;
            let provider = self.clone();
            let ended = state.fetch.insert(CancellationToken::new()).clone();
            tokio::spawn(async move {
                let fetched = timeout(FETCH_TIMEOUT, provider.fetch()).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
                provider.record(fetched);
                ended.cancel();
            });
        }
        state.fetch.clone()
    }

    fn record(&self, fetched: Result<Keys, BoxError>) {
        let mut state = self.state.lock();
        let issuer = &self.fields.url;
        state.fetch = None;
        // An error is logged only if its message differs from the previous one.
        match fetched.map_err(|error| error.to_string()) {
            Ok(keys) => {
                state.fetched_at = state.tried_at;
                state.error = None;
                if keys != state.keys {
                    tracing::info!(issuer, count = keys.len(), "fetched new keys of an OIDC provider");
                    state.keys = keys;
                }
            }
            Err(error) if state.error.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::warn!(issuer, error, "failed to fetch the keys of an OIDC provider; retrying");
                state.error = Some(error);
            }
        }
    }

    async fn fetch(&self) -> Result<Keys, BoxError> {
        let discovery = self.get(&self.discovery_url).await?;
        if discovery["issuer"] != self.fields.url {
            return Err(format!("the provider reports a different issuer: {:.200}", discovery["issuer"].text()).into());
        }
        let url = https_url(discovery["jwks_uri"].text()).ok_or("its jwks_uri is not an https URL")?;
        let set = self.get(&url).await?;
        let keys = set["keys"].as_array().ok_or("its jwks_uri has no list of keys")?.iter().filter(|key| key["use"] != "enc");
        let keys = keys.filter_map(|key| Some((key["kid"].text().to_owned(), jwt::read_key(key)?)));
        Ok(Arc::new(keys.take(KEYS_LIMIT).collect()))
    }

    async fn get(&self, url: &Uri) -> Result<Value, BoxError> {
        let send = |Hop { url, request, .. }| async move {
            let connect = async {
                let stream = exchange::dial(&CONFIGURED_SERVERS, &url).await?;
                exchange::start_tls(stream, &self.tls, exchange::host(&url)).await
            };
            exchange::exchange(&Client::default(), None, request, connect).await
        };
        match redirects::follow(Method::GET, url, Bytes::new(), send).await {
            Ok(body) if body.len() > DOCUMENT_LIMIT_BYTES => Err(format!("{url} is too large").into()),
            Ok(body) => Ok(parse_json(&body).map_err(|_| format!("{url} is not JSON"))?.value),
            Err(error) => Err(error.downcast::<Refused>().map(|refused| format!("{url} answered {}", refused.status))?.into()),
        }
    }
}

fn https_url(text: &str) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    (url.scheme_str()? == "https" && !url.authority()?.as_str().contains('@')).then_some(url)
}

/// Parses the URL in a field of the configuration.
fn plain_url(field: &'static str, text: &str) -> Result<Uri, IssuerConfigError> {
    match https_url(text) {
        Some(url) if !text.contains(['?', '#']) => Ok(url),
        _ => Err(IssuerConfigError::Url { field }),
    }
}
