//! A token whose signature is correct, and the checks that each use of it still needs.

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicU64, Ordering},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use jiff::Timestamp;
use serde_json::Value;
use trireme_kinds::names::BuiltIn;
use trireme_schema::{json::Json, projection::Projection};

use super::claims::{self, LEGACY_ISSUER};
use crate::{
    caller::user::UserInfo,
    expiring_cache::{Digest, digest},
    objects::{cache::CachedObject, keys},
};

/// How much the clocks of masters may differ. A token also outlives the `deletionTimestamp` of its objects by this time.
const LEEWAY_SECONDS: i64 = 60;
const INVALID_SINCE_LABEL: &str = "kubernetes.io/legacy-token-invalid-since";
const ACCOUNTS: BuiltIn = BuiltIn::ServiceAccounts;
/// The claims and the resources of bound objects. Only the first that a token has counts: a pod's token also names its node.
const BOUND_OBJECTS: [(&str, BuiltIn); 3] = [("pod", BuiltIn::Pods), ("secret", BuiltIn::Secrets), ("node", BuiltIn::Nodes)];

static CHECKED_FIELDS: LazyLock<Projection> =
    LazyLock::new(|| Projection::new(["metadata.uid", "metadata.deletionTimestamp", "metadata.labels", "data.token"]));

pub struct VerifiedToken {
    pub key_id: String,
    pub user: Arc<UserInfo>,
    kind: TokenKind,
    dependencies: Vec<Dependency>,
}

enum TokenKind {
    Requested { audiences: Vec<String>, not_before: i64, expiry: i64 },
    InSecret(Digest),
}

/// An object without which the token is invalid.
struct Dependency {
    resource: BuiltIn,
    path: String,
    uid: String,
    /// The last revision of the object that passed the check, so that it is parsed only after a change.
    checked_revision: AtomicU64,
}

/// Why a token with a correct signature is not valid for this use.
#[derive(Debug, thiserror::Error)]
pub enum TokenClaimsError {
    #[error("token audiences [{}] is invalid for the target audiences [{}]", quoted(.given), quoted(.wanted))]
    Audiences { given: Vec<String>, wanted: Vec<String> },
    #[error("service account token is not valid yet")]
    NotYetValid,
    #[error("service account token has expired")]
    Expired,
}

fn quoted(texts: &[String]) -> String {
    texts.iter().map(|text| format!("{text:?}")).collect::<Vec<_>>().join(" ")
}

impl VerifiedToken {
    pub fn new(key_id: &str, claims: &Value, digest: Digest) -> Self {
        let private = claims::private(claims);
        let bound = BOUND_OBJECTS.into_iter().find(|(claim, _)| private.has(claim));
        let dependencies = [("serviceaccount", ACCOUNTS)].into_iter().chain(bound).map(|(claim, resource)| Dependency {
            resource,
            path: keys::object_path(
                (resource != BuiltIn::Nodes).then(|| private["namespace"].text()),
                private[claim]["name"].text(),
            ),
            uid: private[claim]["uid"].text().to_owned(),
            checked_revision: AtomicU64::default(),
        });
        let kind = if claims["iss"] == LEGACY_ISSUER {
            TokenKind::InSecret(digest)
        } else {
            let audiences = claims["aud"].texts().map(str::to_owned).collect();
            TokenKind::Requested { audiences, not_before: claims["nbf"].int(), expiry: claims["exp"].int() }
        };
        let user = Arc::new(claims::user(&private, claims["jti"].as_str()));
        Self { key_id: key_id.to_owned(), user, kind, dependencies: dependencies.collect() }
    }

    /// Returns the wanted audiences that the token is meant for; `None` for a token without audiences.
    pub fn check_claims(&self, wanted: &[String], now: Timestamp) -> Result<Option<Vec<String>>, TokenClaimsError> {
        let TokenKind::Requested { audiences, not_before, expiry } = &self.kind else { return Ok(None) };
        let mut sorted: Vec<&String> = wanted.iter().collect();
        sorted.sort_unstable();
        let common: Vec<String> = audiences.iter().filter(|audience| sorted.binary_search(audience).is_ok()).cloned().collect();
        if common.is_empty() {
            Err(TokenClaimsError::Audiences { given: audiences.clone(), wanted: wanted.to_vec() })
        } else if now.as_second() + LEEWAY_SECONDS < *not_before {
            Err(TokenClaimsError::NotYetValid)
        } else if now.as_second() - LEEWAY_SECONDS > *expiry {
            Err(TokenClaimsError::Expired)
        } else {
            Ok(Some(common))
        }
    }

    /// Whether the account and the bound object still exist. `find` gets the resource and the path of each.
    pub fn has_its_objects(&self, find: impl Fn(BuiltIn, &str) -> Option<Arc<CachedObject>>, now: Timestamp) -> bool {
        self.dependencies
            .iter()
            .all(|needed| find(needed.resource, &needed.path).is_some_and(|cached| self.fits(&cached, needed, now)))
    }

    fn fits(&self, cached: &CachedObject, dependency: &Dependency, now: Timestamp) -> bool {
        if dependency.checked_revision.load(Ordering::Relaxed) == cached.revision.0 {
            return true;
        }
        let object = CHECKED_FIELDS.parse(&cached.json).unwrap_or_default();
        let is_same = match &self.kind {
            TokenKind::InSecret(token) if dependency.resource != ACCOUNTS => holds_token(&object, token),
            _ => *object.at("metadata.uid") == dependency.uid,
        };
        match object.at("metadata.deletionTimestamp").time() {
            _ if !is_same => false,
            Some(_) if matches!(self.kind, TokenKind::InSecret(_)) => false,
            Some(deleted) => now.as_second() - LEEWAY_SECONDS <= deleted.as_second(),
            None => {
                dependency.checked_revision.store(cached.revision.0, Ordering::Relaxed);
                true
            }
        }
    }
}

fn holds_token(secret: &Value, token: &Digest) -> bool {
    secret.at("metadata.labels")[INVALID_SINCE_LABEL].is_zero()
        && BASE64_STANDARD.decode(secret.at("data.token").text()).is_ok_and(|stored| digest(&stored) == *token)
}
