//! The cookie that keeps a client at one endpoint.

use http::{HeaderMap, HeaderValue, header::USER_AGENT};
use trireme_gateway_rules::table::Affinity;

use super::headers::cookie;

/// The id of the endpoint that the request's cookie names.
pub fn endpoint_id(affinity: &Affinity, request: &HeaderMap) -> Option<u64> {
    u64::from_str_radix(cookie(request, &affinity.cookie)?, 16).ok()
}

/// What follows the value in `Set-Cookie` for this client.
pub fn attributes(affinity: &Affinity, request: &HeaderMap, is_secure: bool) -> String {
    let mut attributes = affinity.attributes.clone();
    let agent = request.get(USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    if affinity.spares_old_browsers && mishandles_same_site_none(agent) {
        attributes = attributes.replace("; SameSite=None", "");
    }
    if affinity.follows_scheme && is_secure {
        attributes += "; Secure";
    }
    attributes
}

pub fn set_cookie(affinity: &Affinity, id: u64, attributes: &str) -> Option<HeaderValue> {
    HeaderValue::try_from(format!("{}={id:x}{attributes}", affinity.cookie)).ok()
}

/// <https://www.chromium.org/updates/same-site/incompatible-clients>, as ingress-nginx reads it.
fn mishandles_same_site_none(agent: &str) -> bool {
    let is_old_safari = agent.contains("Intel Mac OS X 10_14") && agent.contains("Safari") && !agent.contains("Chrome");
    is_old_safari
        || ["Chrome/4", "Chrome/5", "Chrome/6", "CPU iPhone OS 12", "iPad; CPU OS 12"].iter().any(|it| agent.contains(it))
}
