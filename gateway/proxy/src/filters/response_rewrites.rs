//! nginx's `proxy_redirect`, `proxy_cookie_domain` and `proxy_cookie_path`.

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{Entry, LOCATION, REFRESH, SET_COOKIE},
};
use trireme_gateway_rules::table::ResponseRewrites;

/// The templates of `rewrites.location` must be filled in.
pub fn apply(rewrites: &ResponseRewrites, headers: &mut HeaderMap) {
    if let Some((from, to)) = &rewrites.location {
        change(headers, LOCATION, |url| Some(format!("{to}{}", url.strip_prefix(from)?)));
        change(headers, REFRESH, |line| {
            let (delay, url) = line.split_at(line.to_ascii_lowercase().find("url=")? + "url=".len());
            Some(format!("{delay}{to}{}", url.strip_prefix(from)?))
        });
    }
    if let Some((from, to)) = &rewrites.cookie_domain {
        let is_meant = |domain: &str| domain.trim_start_matches('.').eq_ignore_ascii_case(from.trim_start_matches('.'));
        change(headers, SET_COOKIE, |cookie| with_attribute(cookie, "domain", |domain| is_meant(domain).then(|| to.clone())));
    }
    if let Some((from, to)) = &rewrites.cookie_path {
        change(headers, SET_COOKIE, |cookie| {
            with_attribute(cookie, "path", |path| Some(format!("{to}{}", path.strip_prefix(from)?)))
        });
    }
}

fn change(headers: &mut HeaderMap, name: HeaderName, changed: impl Fn(&str) -> Option<String>) {
    let Entry::Occupied(mut lines) = headers.entry(name) else { return };
    for line in lines.iter_mut() {
        let text = std::str::from_utf8(line.as_bytes()).ok();
        if let Some(new) = text.and_then(&changed).and_then(|new| HeaderValue::try_from(new).ok()) {
            *line = new;
        }
    }
}

fn with_attribute(cookie: &str, name: &str, changed: impl Fn(&str) -> Option<String>) -> Option<String> {
    let mut parts: Vec<String> = cookie.split(';').map(str::to_owned).collect();
    // The first part is the cookie itself, which may have such a name too.
    for part in parts.iter_mut().skip(1) {
        if let Some((key, value)) = part.split_once('=').filter(|(key, _)| key.trim().eq_ignore_ascii_case(name)) {
            *part = format!("{key}={}", changed(value.trim())?);
        }
    }
    Some(parts.join(";"))
}
