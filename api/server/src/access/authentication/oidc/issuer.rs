//! Checks an ID token of one issuer: first the signature, then times and audiences, then the rules for its claims.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use trireme_schema::json::Json;

use super::{
    claims::ClaimRules,
    errors::{ClaimsError, IssuerConfigError},
    format::JwtAuthenticator,
    provider::{Keys, Provider},
};
use crate::{access::authentication::jwt::Jwt, caller::user::UserInfo};

/// How far the provider's clock may be ahead.
const NOT_BEFORE_LEEWAY: SignedDuration = SignedDuration::from_mins(1);

pub struct Issuer {
    pub provider: Arc<Provider>,
    /// At least one.
    pub audiences: Vec<String>,
    algorithms: Vec<String>,
    rules: ClaimRules,
}

#[derive(Debug, thiserror::Error)]
pub enum IdTokenError {
    #[error("verify token: failed to verify signature")]
    Signature,
    #[error("verify token: {0}")]
    Invalid(&'static str),
    #[error("{0}")]
    Claims(ClaimsError),
}

impl Issuer {
    /// `known` are the providers of the file's last content. They are reused, so that a change during an outage loses no keys.
    pub fn new(fields: &JwtAuthenticator, algorithms: &[String], known: &[Arc<Provider>]) -> Result<Self, IssuerConfigError> {
        let audiences = fields.issuer.audiences.clone();
        let is_valid = matches!((audiences.len(), fields.issuer.audience_match_policy.as_str()), (1, "") | (1.., "MatchAny"));
        if !is_valid || audiences.iter().any(String::is_empty) {
            return Err(IssuerConfigError::Audiences);
        }
        let provider = match known.iter().find(|provider| provider.is_described_by(&fields.issuer)) {
            Some(provider) => provider.clone(),
            None => Arc::new(Provider::new(&fields.issuer)?),
        };
        Ok(Self { provider, audiences, algorithms: algorithms.to_vec(), rules: ClaimRules::compile(fields)? })
    }

    /// The user of a token that names this issuer, and when the token expires.
    pub fn verify(&self, token: &str, keys: &Keys, now: Timestamp) -> Result<(UserInfo, Timestamp), IdTokenError> {
        let jwt = Jwt::parse(token).ok_or(IdTokenError::Invalid("malformed jwt"))?;
        if !self.algorithms.iter().any(|algorithm| jwt.header["alg"] == *algorithm) {
            return Err(IdTokenError::Invalid("id token signed with unsupported algorithm"));
        }
        let wanted = jwt.header["kid"].text();
        if !keys.iter().any(|(id, key)| (wanted.is_empty() || wanted == id) && jwt.is_signed_by(key)) {
            return Err(IdTokenError::Signature);
        }
        let expires_at = time(&jwt.claims["exp"]).filter(|at| now < *at).ok_or(IdTokenError::Invalid("token is expired"))?;
        let start = &jwt.claims["nbf"];
        if !start.is_null() && time(start).is_none_or(|start| start.duration_since(now) > NOT_BEFORE_LEEWAY) {
            return Err(IdTokenError::Invalid("token is not valid yet"));
        }
        if !jwt.audiences().any(|given| self.audiences.iter().any(|own| own == given)) {
            return Err(IdTokenError::Invalid("token is meant for another audience"));
        }
        Ok((self.rules.user(&jwt.claims).map_err(IdTokenError::Claims)?, expires_at))
    }
}

/// Some providers write the number as a string, or count milliseconds.
fn time(seconds: &Value) -> Option<Timestamp> {
    let seconds = seconds.as_f64().or_else(|| serde_json::from_str(seconds.as_str()?).ok())?;
    // In Go, a larger number overflows.
    if seconds >= i64::MAX as f64 {
        return None;
    }
    Timestamp::from_second((seconds as i64).min(Timestamp::MAX.as_second())).ok()
}
