//! Cross-origin resource sharing.

use http::{
    HeaderMap, HeaderName, HeaderValue, Method,
    header::{self, ORIGIN, VARY},
    request::Parts,
};
use trireme_gateway_rules::table::Cors;

pub struct Grant {
    /// Empty for an origin that is not allowed.
    headers: HeaderMap,
    /// The gateway responds to the request itself.
    pub is_preflight: bool,
    keeps_backends_grant: bool,
}

impl Grant {
    pub fn new(cors: &Cors, request: &Parts) -> Grant {
        let is_public = has_star(&cors.origins) && !cors.allows_credentials;

        let star = HeaderValue::from_static("*");
        let origin = match request.headers.get(ORIGIN).filter(|origin| is_listed(cors, origin)) {
            Some(_) if is_public => Some(&star),
            None if is_public && cors.is_like_nginx => Some(&star),
            origin => origin,
        };
        let asks = request.headers.contains_key(ORIGIN) && request.headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
        let is_preflight = request.method == Method::OPTIONS && if cors.is_like_nginx { origin.is_some() } else { asks };
        Grant {
            headers: origin.map(|origin| granted(cors, origin, &request.headers, is_preflight)).unwrap_or_default(),
            is_preflight,
            keeps_backends_grant: cors.is_like_nginx && origin.is_none(),
        }
    }

    /// Replaces what the backend has said about origins.
    pub fn apply(self, response: &mut HeaderMap) {
        if !self.keeps_backends_grant {
            response.remove(header::ACCESS_CONTROL_ALLOW_ORIGIN);
            response.remove(header::ACCESS_CONTROL_ALLOW_CREDENTIALS);
        }
        response.extend(self.headers);
        response.append(VARY, HeaderValue::from_static("Origin"));
    }
}

fn is_listed(cors: &Cors, origin: &HeaderValue) -> bool {
    origin.to_str().is_ok_and(|origin| cors.origins.iter().any(|pattern| covers(cors, pattern, origin)))
}

fn has_star(list: &[String]) -> bool {
    list.iter().any(|item| item == "*")
}

fn granted(cors: &Cors, origin: &HeaderValue, request: &HeaderMap, is_preflight: bool) -> HeaderMap {
    let mut granted = HeaderMap::new();
    granted.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
    if cors.allows_credentials {
        granted.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }

    let star = HeaderValue::from_static("*");
    let may_expose_all = cors.is_like_nginx || !cors.allows_credentials;
    add_list(&mut granted, header::ACCESS_CONTROL_EXPOSE_HEADERS, &cors.exposed_headers, may_expose_all.then_some(&star));
    if is_preflight || cors.is_like_nginx {
        add_list(
            &mut granted,
            header::ACCESS_CONTROL_ALLOW_METHODS,
            &cors.methods,
            request.get(header::ACCESS_CONTROL_REQUEST_METHOD),
        );
        add_list(
            &mut granted,
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            &cors.headers,
            request.get(header::ACCESS_CONTROL_REQUEST_HEADERS),
        );
        granted.insert(header::ACCESS_CONTROL_MAX_AGE, cors.max_age_seconds.into());
    }
    granted
}

/// Browsers accept no `*` for a request with credentials, so a list with `*` is replaced by what the client has `asked` for.
fn add_list(granted: &mut HeaderMap, name: HeaderName, items: &[String], asked: Option<&HeaderValue>) {
    let value = if has_star(items) { asked.cloned() } else { HeaderValue::try_from(items.join(", ")).ok() };
    if let Some(value) = value
        && !value.is_empty()
    {
        granted.insert(name, value);
    }
}

/// `https://*.example.com` has the names below `example.com`, with that scheme and its usual port.
fn covers(cors: &Cors, pattern: &str, origin: &str) -> bool {
    let origin = origin.to_lowercase();
    if pattern == "*" || pattern == origin {
        return true;
    }
    let Some((scheme, host, port)) = split(pattern) else { return false };
    let Some((origin_scheme, origin_host, origin_port)) = split(&origin) else { return false };
    let labels = host.strip_prefix('*').and_then(|suffix| origin_host.strip_suffix(suffix));
    let has_host = host == origin_host || labels.is_some_and(|labels| !cors.is_like_nginx || !labels.contains('.'));
    scheme == origin_scheme && has_host && port == origin_port
}

fn split(origin: &str) -> Option<(&str, &str, &str)> {
    let (scheme, rest) = origin.split_once("://")?;
    let with_port = rest.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let (host, port) = with_port.unwrap_or((rest, if scheme == "https" { "443" } else { "80" }));
    Some((scheme, host, port))
}
