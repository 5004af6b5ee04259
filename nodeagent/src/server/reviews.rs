//! Asks the API server who owns a token (TokenReview) and what a user may do with this node (SubjectAccessReview), and remembers
//! the responses for a short time.

use std::{collections::HashMap, fmt::Debug, time::Duration};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::{
    authentication::v1::{TokenReview, TokenReviewSpec, UserInfo},
    authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
};
use kube::{Api, Client, Resource, api::PostParams};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

/// How long a revoked token or role still works here, and how long a new role can take.
const RESPONSE_LIFETIME: SignedDuration = SignedDuration::from_secs(30);
const CACHED_RESPONSES_LIMIT: usize = 256;
/// Everybody can make the agent ask for a review. That must not delay its heartbeats.
const CONCURRENT_REVIEWS: usize = 2;
/// Includes the wait for a permit.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub(super) enum ReviewError {
    #[error(transparent)]
    Api(#[from] Box<kube::Error>),
    #[error("timed out waiting for a response")]
    Timeout(#[from] tokio::time::error::Elapsed),
}

pub(super) struct Reviews {
    client: Client,
    node: String,
    permits: Semaphore,
    owners: Responses<UserInfo>,
    /// Separate from `owners`, so that invented tokens cannot displace valid ones.
    invalid_tokens: Responses<()>,
    decisions: Responses<bool>,
}

impl Reviews {
    pub fn new(client: Client, node: String) -> Self {
        let permits = Semaphore::new(CONCURRENT_REVIEWS);
        Self {
            client,
            node,
            permits,
            owners: Responses::default(),
            invalid_tokens: Responses::default(),
            decisions: Responses::default(),
        }
    }

    /// `None` if the token is not valid.
    pub async fn owner_of(&self, token: &str, now: Timestamp) -> Result<Option<UserInfo>, ReviewError> {
        let known = self.owners.get(token, now);
        if known.is_some() || self.invalid_tokens.get(token, now).is_some() {
            return Ok(known);
        }
        let spec = TokenReviewSpec { token: token.to_owned(), audiences: None };
        let status = self.create(TokenReview { spec, ..TokenReview::default() }).await?.status;
        let owner = status.filter(|status| status.authenticated == Some(true)).and_then(|status| status.user);
        match &owner {
            Some(owner) => self.owners.insert(token, owner.clone(), now),
            None => self.invalid_tokens.insert(token, (), now),
        }
        Ok(owner)
    }

    pub async fn allows(&self, user: &UserInfo, verb: &str, subresource: &str, now: Timestamp) -> Result<bool, ReviewError> {
        let question = json!([user, verb, subresource]).to_string();
        if let Some(is_allowed) = self.decisions.get(&question, now) {
            return Ok(is_allowed);
        }
        let resource_attributes = Some(ResourceAttributes {
            verb: Some(verb.to_owned()),
            version: Some("v1".to_owned()),
            resource: Some("nodes".to_owned()),
            subresource: Some(subresource.to_owned()),
            name: Some(self.node.clone()),
            ..ResourceAttributes::default()
        });
        let UserInfo { username: user, uid, groups, extra } = user.clone();
        let spec = SubjectAccessReviewSpec { user, uid, groups, extra, resource_attributes, non_resource_attributes: None };
        let status = self.create(SubjectAccessReview { spec, ..SubjectAccessReview::default() }).await?.status;
        let is_allowed = status.is_some_and(|status| status.allowed);
        self.decisions.insert(&question, is_allowed, now);
        Ok(is_allowed)
    }

    async fn create<Review>(&self, review: Review) -> Result<Review, ReviewError>
    where
        Review: Resource<DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned,
    {
        let response = async {
            let _permit = self.permits.acquire().await;
            Api::all(self.client.clone()).create(&PostParams::default(), &review).await.map_err(Box::new)
        };
        Ok(tokio::time::timeout(REVIEW_TIMEOUT, response).await??)
    }
}

/// Recent responses with their time, by the hash of the question: a token is large and secret.
#[derive(Default)]
struct Responses<T>(Mutex<HashMap<[u8; 32], (Timestamp, T)>>);

impl<T: Clone> Responses<T> {
    fn get(&self, question: &str, now: Timestamp) -> Option<T> {
        let key: [u8; 32] = Sha256::digest(question).into();
        let (asked_at, response) = self.0.lock().get(&key)?.clone();
        // The clock may have been set back.
        (now.duration_since(asked_at).abs() < RESPONSE_LIFETIME).then_some(response)
    }

    fn insert(&self, question: &str, response: T, now: Timestamp) {
        let key = Sha256::digest(question).into();
        let mut responses = self.0.lock();
        responses.insert(key, (now, response));
        if responses.len() > CACHED_RESPONSES_LIMIT
            && let Some((&oldest, _)) = responses.iter().min_by_key(|(_, (asked_at, _))| *asked_at)
        {
            responses.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use http::Method;
    use trireme_controlloop::testing::FakeApi;

    use super::*;

    const START: Timestamp = Timestamp::UNIX_EPOCH;

    #[tokio::test]
    async fn a_response_is_reused_for_the_same_question_until_it_is_old_and_an_error_never() {
        let api = FakeApi::default();
        let reviews = Reviews::new(api.client(), "n1".to_owned());
        let allows = async |name: &str, subresource, now| {
            let user = UserInfo { username: Some(name.to_owned()), ..UserInfo::default() };
            reviews.allows(&user, "get", subresource, now).await.ok()
        };
        api.add_when_created("subjectaccessreviews", json!({ "status": { "allowed": true } }));
        api.fail(Method::POST, "subjectaccessreviews", 500, 1);
        assert_eq!(allows("jane", "metrics", START).await, None);
        assert_eq!(allows("jane", "metrics", START).await, Some(true));
        api.add_when_created("subjectaccessreviews", json!({ "status": { "allowed": false } }));
        assert_eq!(allows("jane", "metrics", START + RESPONSE_LIFETIME / 2).await, Some(true));
        assert_eq!(allows("jane", "proxy", START).await, Some(false));
        assert_eq!(allows("john", "metrics", START).await, Some(false));
        assert_eq!(allows("jane", "metrics", START + RESPONSE_LIFETIME).await, Some(false));
    }

    #[test]
    fn a_full_cache_drops_its_oldest_entry() {
        let responses = Responses::default();
        let later = START + RESPONSE_LIFETIME / 2;
        responses.insert("oldest", (), START);
        for number in 0..CACHED_RESPONSES_LIMIT {
            responses.insert(&number.to_string(), (), later);
        }
        assert_eq!((responses.get("oldest", later), responses.get("0", later)), (None, Some(())));
    }
}
