//! External authentication: `auth-url` and the annotations that go with it.

use trireme_primitives::duration::split_while;

use super::{hosts::Hosts, scope::Scope, settings::header_templates, snippets::Snippet};
use crate::{
    annotations::{Annotations, items},
    error::ValueError,
    table::{AuthCache, AuthRequest, changeable_header},
};

const METHODS: [&str; 8] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"];
/// What ingress-nginx tells the server. The empty ones are those that servers trust, and that a client could otherwise send
/// itself.
const HEADERS: [(&str, &str); 7] = [
    ("x-original-url", "$scheme://$http_host$request_uri"),
    ("x-original-method", "$request_method"),
    ("x-sent-from", "nginx-ingress-controller"),
    ("x-forwarded-proto", ""),
    ("x-forwarded-method", ""),
    ("x-forwarded-uri", ""),
    ("x-original-uri", ""),
];
const CACHE_LIFETIMES: &str = "200 202 401 5m";

pub fn read(annotations: &mut Annotations<'_>, scope: Scope<'_>, hosts: &Hosts<'_>) -> Option<AuthRequest> {
    if annotations.flag("enable-global-auth") == Some(false) || annotations.peek("auth-url").is_some() {
        annotations.forget_defaults(|name| name.starts_with("auth-"));
    }
    let url = annotations.text("auth-url")?;
    let to = scope.destination(url, Some(hosts)).map_err(|why| annotations.invalid("auth-url", why));
    let method = annotations.one_of("auth-method", &METHODS);
    let mut headers: Vec<(String, String)> = HEADERS.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    if method.is_some() {
        headers.push(("x-original-uri".to_owned(), "$request_uri".to_owned()));
    }
    let redirect = annotations.template("auth-request-redirect");
    headers.push(("x-auth-request-redirect".to_owned(), redirect.unwrap_or_else(|| "$request_uri".to_owned())));
    let listed = annotations.try_read("auth-proxy-set-headers", |name| header_templates(&scope.key(name)?, scope.inputs));
    headers.extend(listed.unwrap_or_default());
    headers.extend(annotations.try_read("auth-snippet", headers_of_snippet).unwrap_or_default());
    let response_headers =
        annotations.try_read("auth-response-headers", |text| items(text).map(changeable_header).collect::<Result<_, _>>());
    Some(AuthRequest {
        method: method.unwrap_or("GET").to_owned(),
        headers,
        response_headers: response_headers.unwrap_or_default(),
        sign_in: sign_in(annotations),
        always_sets_cookies: annotations.is_on("auth-always-set-cookie"),
        cache: cache(annotations),
        to: to.ok()?,
    })
}

/// The URL gets the client's own as a parameter, unless it has that parameter already.
fn sign_in(annotations: &mut Annotations<'_>) -> Option<String> {
    let url = annotations.template("auth-signin")?;
    let parameter = annotations.template("auth-signin-redirect-param").unwrap_or_else(|| "rd".to_owned());
    let query = url.split_once('?').map(|(_, query)| query);
    let mut parameters = query.unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='));
    if parameters.any(|(name, value)| name == parameter && !value.is_empty()) {
        return Some(url);
    }
    let separator = if query.is_some() { '&' } else { '?' };
    Some(format!("{url}{separator}{parameter}=$pass_access_scheme://$http_host$escaped_request_uri"))
}

/// The manuals of Authelia and authentik set a header in this way.
fn headers_of_snippet(snippet: &str) -> Result<Vec<(String, String)>, ValueError> {
    match Snippet::parse(snippet)? {
        Snippet { request, response, added } if response.is_empty() && added.is_empty() => Ok(request),
        _ => Err(ValueError::ResponseHeaderInAuthSnippet),
    }
}

fn cache(annotations: &mut Annotations<'_>) -> Option<AuthCache> {
    let key = annotations.template("auth-cache-key")?;
    let expected = "a list such as \"200 202 10m, 401 30s\"";
    let lifetimes = annotations.read("auth-cache-duration", expected, lifetimes).or_else(|| lifetimes(CACHE_LIFETIMES))?;
    Some(AuthCache { key, lifetimes })
}

/// The arguments of nginx's `proxy_cache_valid`, separated by commas. A time alone is for 200.
fn lifetimes(text: &str) -> Option<Vec<(u16, u64)>> {
    let mut lifetimes = Vec::new();
    for item in items(text) {
        let words: Vec<&str> = item.split_whitespace().collect();
        let (time, codes) = words.split_last()?;
        let codes = if codes.is_empty() { &["200"] } else { codes };
        for code in codes {
            lifetimes.push((code.parse().ok()?, milliseconds(time)?));
        }
    }
    Some(lifetimes)
}

fn milliseconds(time: &str) -> Option<u64> {
    const DAY: u64 = 86_400_000;
    let (number, unit) = split_while(time, |next| next.is_ascii_digit());
    let units =
        [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", DAY), ("w", 7 * DAY), ("M", 30 * DAY), ("y", 365 * DAY)];
    let (_, factor) = units.into_iter().find(|(name, _)| *name == unit)?;
    Some(u64::from(number.parse::<u32>().ok()?).saturating_mul(factor).min(365 * DAY))
}
