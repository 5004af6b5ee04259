//! What the gateway tells a backend about a request, and what it does not let a client claim.

use http::{HeaderMap, HeaderName, HeaderValue};

/// Backends take these for the words of a proxy. `Proxy` becomes `HTTP_PROXY` in CGI (httpoxy).
const RESERVED: [&str; 13] = [
    "forwarded",
    "proxy",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-prefix",
    "x-forwarded-proto",
    "x-forwarded-scheme",
    "x-forwarded-ssl",
    "x-original-forwarded-for",
    "x-original-forwarded-host",
    "x-real-ip",
    "x-scheme",
];

/// RFC 8586. With `Via`, backends that run nginx would stop compressing their responses.
const LOOP_HEADER: HeaderName = HeaderName::from_static("cdn-loop");
const LOOP_TOKEN: &str = "trireme";
/// Backends that pass all headers on may call each other through the gateway this many times.
const MAX_HOPS: usize = 10;

/// Which names of headers a client may use. Servers in the style of CGI read `X_Real_IP` as `X-Real-IP`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeaderNames {
    /// Only letters, digits and hyphens, as in ingress-nginx.
    Plain,
    /// All that cannot be taken for a reserved one. gRPC's metadata often has underscores.
    Any,
}

/// What the gateway tells backends about a client's connection.
pub struct Forwarded {
    pub client: HeaderValue,
    pub scheme: HeaderValue,
    pub port: HeaderValue,
}

impl Forwarded {
    /// Replaces what the client has claimed.
    pub fn apply(&self, headers: &mut HeaderMap, host: &HeaderValue, allowed: HeaderNames) {
        remove_claims(headers, allowed);
        headers.reserve(8);
        headers.insert(const { HeaderName::from_static("x-forwarded-for") }, self.client.clone());
        headers.insert(const { HeaderName::from_static("x-real-ip") }, self.client.clone());
        headers.insert(const { HeaderName::from_static("x-forwarded-proto") }, self.scheme.clone());
        headers.insert(const { HeaderName::from_static("x-forwarded-scheme") }, self.scheme.clone());
        headers.insert(const { HeaderName::from_static("x-scheme") }, self.scheme.clone());
        headers.insert(const { HeaderName::from_static("x-forwarded-port") }, self.port.clone());
        headers.insert(const { HeaderName::from_static("x-forwarded-host") }, host.clone());
    }
}

/// For headers and for trailers, which some servers merge with the headers.
pub fn remove_claims(headers: &mut HeaderMap, allowed: HeaderNames) {
    let is_refused = |name: &&HeaderName| {
        let name = name.as_str();
        if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return RESERVED.contains(&name);
        }
        allowed == HeaderNames::Plain || RESERVED.contains(&name.replace(|it: char| !it.is_ascii_alphanumeric(), "-").as_str())
    };
    let refused: Vec<HeaderName> = headers.keys().filter(is_refused).cloned().collect();
    for name in refused {
        headers.remove(name);
    }
}

/// The proxies that a request has passed. It is read before the route's filters and written after them, so that none can reset it.
pub struct Hops(Vec<HeaderValue>);

impl Hops {
    pub fn of(headers: &HeaderMap) -> Hops {
        Hops(headers.get_all(LOOP_HEADER).iter().cloned().collect())
    }

    pub fn is_loop(&self) -> bool {
        let tokens = self.0.iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
        tokens.filter(|token| token.trim_ascii() == LOOP_TOKEN.as_bytes()).count() >= MAX_HOPS
    }

    /// Adds this hop.
    pub fn write(self, headers: &mut HeaderMap) {
        let own = const { HeaderValue::from_static(LOOP_TOKEN) };
        if self.0.is_empty() {
            headers.insert(LOOP_HEADER, own);
            return;
        }
        let lines: Vec<&[u8]> = self.0.iter().chain([&own]).map(HeaderValue::as_bytes).collect();
        let joined = HeaderValue::try_from(lines.join(&b", "[..]));
        headers.insert(LOOP_HEADER, joined.unwrap_or(own));
    }
}
