//! The responses of the authentication and authorization webhooks. Every field may be missing or null.

use std::sync::Arc;

use k8s_openapi::api::authentication::v1::TokenReviewStatus;
use serde::Deserialize;

use super::review::ReviewStatus;
use crate::caller::user::UserInfo;

#[derive(Deserialize)]
#[serde(from = "TokenReviewStatus")]
pub struct TokenStatus {
    /// `None` for an invalid token.
    pub user: Option<Arc<UserInfo>>,
    pub audiences: Option<Vec<String>>,
    pub error: Option<String>,
}

impl From<TokenReviewStatus> for TokenStatus {
    fn from(status: TokenReviewStatus) -> Self {
        let user = if status.authenticated == Some(true) { status.user } else { None };
        let user = user.map(|user| UserInfo {
            name: user.username.unwrap_or_default(),
            uid: user.uid.unwrap_or_default(),
            groups: user.groups.unwrap_or_default(),
            extra: user.extra.unwrap_or_default(),
        });
        Self {
            user: user.filter(|user| !user.name.is_empty()).map(|user| Arc::new(user.authenticated())),
            audiences: status.audiences.filter(|audiences| !audiences.is_empty()),
            error: status.error.filter(|error| !error.is_empty()),
        }
    }
}

impl ReviewStatus for TokenStatus {
    const REVIEW_TYPE: &str = "authentication.k8s.io.v1.TokenReview";

    fn is_accepted(&self) -> bool {
        self.user.is_some()
    }
}

#[derive(Deserialize)]
pub struct AccessStatus {
    allowed: Option<bool>,
    pub denied: Option<bool>,
    pub reason: Option<String>,
}

impl ReviewStatus for AccessStatus {
    const REVIEW_TYPE: &str = "authorization.k8s.io.v1.SubjectAccessReview";

    fn is_accepted(&self) -> bool {
        self.allowed == Some(true) && self.denied != Some(true)
    }
}
