//! The fields `sessionPersistence` and `retry` of a rule, which only the experimental channel has.

use http::HeaderName;
use serde_json::Value;
use trireme_primitives::duration;
use trireme_schema::json::Json;

use crate::{
    error::RuleError,
    table::{Affinity, Retry},
};

/// `default_name` is the cookie's name if the rule sets none. It differs for each rule, because rules share no sessions.
pub fn affinity(persistence: &Value, default_name: String) -> Result<Option<Affinity>, RuleError> {
    if persistence.is_null() {
        return Ok(None);
    }
    let is_permanent = persistence.at("cookieConfig.lifetimeType") == "Permanent";
    if persistence["type"] == "Header" || persistence.has("idleTimeout") || (persistence.has("absoluteTimeout") && !is_permanent)
    {
        return Err(RuleError::UnsupportedSessionPersistence);
    }
    let cookie = persistence["sessionName"].as_str().map_or(default_name, str::to_owned);
    HeaderName::try_from(&cookie).map_err(|_| RuleError::InvalidCookieName(cookie.clone()))?;
    let mut attributes = "; Path=/; HttpOnly".to_owned();
    if let Some(lifetime) = duration::parse(persistence["absoluteTimeout"].text()) {
        attributes += &format!("; Max-Age={}", lifetime.as_secs());
    }
    Ok(Some(Affinity { cookie, attributes, follows_scheme: true, spares_old_browsers: false }))
}

pub fn retry(retry: &Value) -> Result<Retry, RuleError> {
    let default = Retry::default();
    if retry.is_null() {
        return Ok(default);
    }
    let attempts = retry["attempts"].as_u64().map_or(default.attempts.into(), |retries| retries.saturating_add(1));
    if attempts > Retry::MAX_ATTEMPTS.into() {
        return Err(RuleError::TooManyAttempts { limit: Retry::MAX_ATTEMPTS });
    }
    let backoff = duration::parse(retry["backoff"].text()).unwrap_or_default();
    Ok(Retry {
        attempts: attempts as u32,
        after_timeouts: true,
        after_codes: retry["codes"].items().iter().filter_map(|code| code.int().try_into().ok()).collect(),
        repeats_any_method: true,
        backoff_ms: backoff.as_millis().try_into().unwrap_or_default(),
        ..default
    })
}
