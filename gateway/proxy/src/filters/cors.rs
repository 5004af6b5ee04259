//! Cross-origin resource sharing.

use http::{
    HeaderMap, HeaderName, HeaderValue, Method,
    header::{self, ORIGIN, VARY},
    request::Parts,
};
use trireme_gateway_rules::table::Cors;

pub fn is_preflight(request: &Parts) -> bool {
    request.method == Method::OPTIONS
        && request.headers.contains_key(ORIGIN)
        && request.headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

/// The headers for the response. An origin that is not allowed gets none.
pub fn grant(cors: &Cors, request: &Parts) -> HeaderMap {
    let mut granted = HeaderMap::new();
    let is_allowed = |origin: &&HeaderValue| origin.to_str().is_ok_and(|origin| cors.origins.iter().any(|it| covers(it, origin)));
    let Some(origin) = request.headers.get(ORIGIN).filter(is_allowed) else { return granted };
    let has_star = |list: &[String]| list.iter().any(|item| item == "*");
    let is_public = has_star(&cors.origins) && !cors.allows_credentials;
    granted.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, if is_public { HeaderValue::from_static("*") } else { origin.clone() });
    if cors.allows_credentials {
        granted.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
    // With credentials, browsers take no `*`. So the answer is what was asked for.
    let mut list = |name: HeaderName, items: &[String], asked: Option<&HeaderValue>| {
        let value = if has_star(items) { asked.cloned() } else { HeaderValue::try_from(items.join(", ")).ok() };
        granted.extend(value.filter(|value| !value.is_empty()).map(|value| (name, value)));
    };
    let star = HeaderValue::from_static("*");
    list(header::ACCESS_CONTROL_EXPOSE_HEADERS, &cors.exposed_headers, Some(&star).filter(|_| !cors.allows_credentials));
    if is_preflight(request) {
        list(header::ACCESS_CONTROL_ALLOW_METHODS, &cors.methods, request.headers.get(header::ACCESS_CONTROL_REQUEST_METHOD));
        list(header::ACCESS_CONTROL_ALLOW_HEADERS, &cors.headers, request.headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS));
        granted.insert(header::ACCESS_CONTROL_MAX_AGE, cors.max_age_seconds.into());
    }
    granted
}

/// Replaces what the backend has said about origins.
pub fn apply(granted: HeaderMap, response: &mut HeaderMap) {
    response.remove(header::ACCESS_CONTROL_ALLOW_ORIGIN);
    response.remove(header::ACCESS_CONTROL_ALLOW_CREDENTIALS);
    response.extend(granted);
    response.append(VARY, HeaderValue::from_static("Origin"));
}

/// `https://*.example.com` has the names below `example.com`, with that scheme and its usual port.
fn covers(pattern: &str, origin: &str) -> bool {
    if pattern == "*" {
        return true;
    }
    let origin = origin.to_lowercase();
    let (Some((scheme, host, port)), Some(origin)) = (split(pattern), split(&origin)) else { return false };
    let has_host = host == origin.1 || host.strip_prefix('*').is_some_and(|suffix| origin.1.ends_with(suffix));
    scheme == origin.0 && has_host && port == origin.2
}

fn split(origin: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = origin.split_once("://")?;
    let with_port = rest.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let (host, port) = with_port.unwrap_or((rest, if scheme == "https" { "443" } else { "80" }));
    Some((scheme, host, port))
}
