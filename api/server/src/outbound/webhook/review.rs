//! A webhook that answers TokenReviews or SubjectAccessReviews: its caches, and the limits on its calls.
//!
//! Invariant: a flood of refused reviews neither evicts an accepted one nor queues ahead of its renewal.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use jiff::Timestamp;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::{sync::OnceCell, time::Instant};

use super::{decode, kubeconfig::KubeconfigWebhook};
use crate::{
    expiring_cache::{Digest, ExpiringCache},
    http::body::BoxError,
    limits::bounded_queue::BoundedQueue,
};

const CALLS_PER_LANE: usize = 32;
/// How long after its expiry an accepted review is renewed in the lane for renewals.
const RENEWAL_PERIOD: Duration = Duration::from_secs(3600);
const RESPONSE_LIMIT_BYTES: usize = 512 * 1024;
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The `status` of a review.
pub trait ReviewStatus: DeserializeOwned {
    /// The Go type of the whole review. Its older versions have the same status.
    const REVIEW_TYPE: &str;

    fn is_accepted(&self) -> bool;
}

#[derive(Clone, Copy)]
pub enum Asker {
    Anonymous,
    Authenticated,
}

#[derive(Clone, Copy)]
pub enum ReviewError {
    Busy,
    /// The reason is in the log. Callers must not learn the webhook's address.
    Failed,
}

pub struct ReviewSettings {
    pub webhook: KubeconfigWebhook,
    /// `v1` or `v1beta1`.
    pub version: String,
    /// How long responses are cached.
    pub accepted_ttl: Duration,
    pub refused_ttl: Duration,
}

type SharedCall<S> = OnceCell<Result<Arc<S>, ReviewError>>;

pub struct ReviewWebhook<S> {
    pub(crate) settings: ReviewSettings,
    /// With the time at which each must be renewed.
    accepted: ExpiringCache<(Arc<S>, Timestamp)>,
    refused: ExpiringCache<Arc<S>>,
    calls: Mutex<HashMap<Digest, Weak<SharedCall<S>>>>,
    renewals: BoundedQueue,
    authenticated: BoundedQueue,
    anonymous: BoundedQueue,
    logged_at: Mutex<Option<Instant>>,
}

impl<S> From<ReviewSettings> for ReviewWebhook<S> {
    fn from(settings: ReviewSettings) -> Self {
        Self {
            settings,
            accepted: ExpiringCache::default(),
            refused: ExpiringCache::default(),
            calls: Mutex::default(),
            renewals: BoundedQueue::new(CALLS_PER_LANE),
            authenticated: BoundedQueue::new(CALLS_PER_LANE),
            anonymous: BoundedQueue::new(CALLS_PER_LANE),
            logged_at: Mutex::default(),
        }
    }
}

impl<S: ReviewStatus> ReviewWebhook<S> {
    pub(crate) fn cached(&self, key: &Digest, now: Timestamp) -> Option<Arc<S>> {
        let accepted = self.accepted.get(key, now).filter(|(_, renew_at)| now < *renew_at);
        accepted.map(|(status, _)| status).or_else(|| self.refused.get(key, now))
    }

    /// `key` is a hash of everything in the review. Concurrent reviews with the same key share one call.
    pub(crate) async fn ask(
        &self,
        key: Digest,
        asker: Asker,
        now: Timestamp,
        review: impl FnOnce() -> Value,
    ) -> Result<Arc<S>, ReviewError> {
        if let Some(status) = self.cached(&key, now) {
            return Ok(status);
        }
        let queue = match asker {
            _ if self.accepted.get(&key, now).is_some() => &self.renewals,
            Asker::Authenticated => &self.authenticated,
            Asker::Anonymous => &self.anonymous,
        };
        let _running = queue.enter().await.ok_or(ReviewError::Busy)?;
        if let Some(status) = self.cached(&key, now) {
            return Ok(status);
        }
        let call = async {
            let body = review().to_string();
            self.call(key, body, now).await.map_err(|error| self.log_failure(&error))
        };
        self.shared_call(key).get_or_init(|| call).await.clone()
    }

    fn shared_call(&self, key: Digest) -> Arc<SharedCall<S>> {
        let mut calls = self.calls.lock();
        calls.retain(|_, call| call.upgrade().is_some_and(|call| !call.initialized()));
        let call = calls.get(&key).and_then(Weak::upgrade).unwrap_or_default();
        calls.insert(key, Arc::downgrade(&call));
        call
    }

    async fn call(&self, key: Digest, review: String, now: Timestamp) -> Result<Arc<S>, BoxError> {
        #[derive(serde::Deserialize)]
        struct ReviewResponse<S> {
            status: Arc<S>,
        }
        let body = self.settings.webhook.post(review.into()).await?;
        if body.len() > RESPONSE_LIMIT_BYTES {
            return Err("the response is too large".into());
        }
        let ReviewResponse::<S> { status } =
            decode::response(S::REVIEW_TYPE, &body).map_err(|_| "the response is not a review with a valid status")?;
        if status.is_accepted() {
            let renew_at = saturating_add(now, self.settings.accepted_ttl);
            self.accepted.insert(key, (status.clone(), renew_at), body.len(), saturating_add(renew_at, RENEWAL_PERIOD));
        } else {
            self.refused.insert(key, status.clone(), body.len(), saturating_add(now, self.settings.refused_ttl));
        }
        Ok(status)
    }

    fn log_failure(&self, error: &BoxError) -> ReviewError {
        let mut logged_at = self.logged_at.lock();
        if logged_at.is_none_or(|at| at.elapsed() > LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            tracing::warn!(host = self.settings.webhook.server_name, %error, "failed to get a review from a webhook");
        }
        ReviewError::Failed
    }
}

fn saturating_add(start: Timestamp, ttl: Duration) -> Timestamp {
    start.checked_add(ttl).unwrap_or(Timestamp::MAX)
}
