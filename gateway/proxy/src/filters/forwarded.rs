//! What the gateway tells a backend about a request, and what it does not let a client claim.

use std::{
    net::IpAddr,
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering},
    },
};

use http::{HeaderMap, HeaderName, HeaderValue};
use ring::rand::{SecureRandom, SystemRandom};

pub const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
pub const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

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

/// Who has sent a request, and to which URL: as the gateway sees it, or as a trusted proxy reports it.
#[derive(Clone)]
pub struct Forwarded {
    pub address: IpAddr,
    /// The address as text.
    pub client: HeaderValue,
    /// For `X-Forwarded-For`, if that is more than the address.
    pub list: Option<HeaderValue>,
    pub is_secure: bool,
    pub port: HeaderValue,
    /// `None` for the request's own.
    pub host: Option<HeaderValue>,
    /// A trusted proxy has reported the URL, so its other headers about it are true too.
    pub is_reported: bool,
}

impl Forwarded {
    pub fn new(address: IpAddr, is_secure: bool, port: u16) -> Forwarded {
        Forwarded {
            address,
            client: address_text(address),
            list: None,
            is_secure,
            port: port.into(),
            host: None,
            is_reported: false,
        }
    }

    pub fn scheme(&self) -> &'static str {
        if self.is_secure { "https" } else { "http" }
    }

    /// Replaces what the client has claimed. With `keeps_originals`, the backend also gets two of the claims under other names.
    pub fn apply(&self, headers: &mut HeaderMap, host: &HeaderValue, allowed: HeaderNames, keeps_originals: bool) {
        let mut kept = Vec::new();
        for (name, value) in remove_claims(headers, allowed) {
            let name = match name.as_str() {
                "x-forwarded-for" if keeps_originals => const { HeaderName::from_static("x-original-forwarded-for") },
                "x-forwarded-host" if keeps_originals => const { HeaderName::from_static("x-original-forwarded-host") },
                "forwarded" | "x-forwarded-prefix" | "x-forwarded-ssl" if self.is_reported => name,
                _ => continue,
            };
            kept.push((name, value));
        }
        headers.reserve(10);
        for (name, value) in kept {
            headers.append(name, value);
        }
        let scheme =
            if self.is_secure { const { HeaderValue::from_static("https") } } else { const { HeaderValue::from_static("http") } };
        headers.insert(FORWARDED_FOR, self.list.as_ref().unwrap_or(&self.client).clone());
        headers.insert(const { HeaderName::from_static("x-real-ip") }, self.client.clone());
        headers.insert(FORWARDED_PROTO, scheme.clone());
        headers.insert(const { HeaderName::from_static("x-forwarded-scheme") }, scheme.clone());
        headers.insert(const { HeaderName::from_static("x-scheme") }, scheme);
        headers.insert(FORWARDED_PORT, self.port.clone());
        headers.insert(FORWARDED_HOST, host.clone());
    }
}

pub fn address_text(address: IpAddr) -> HeaderValue {
    HeaderValue::try_from(address.to_string()).unwrap_or(HeaderValue::from_static("unknown"))
}

/// For headers and for trailers, which some servers merge with the headers. Returns what it has removed.
pub fn remove_claims(headers: &mut HeaderMap, allowed: HeaderNames) -> Vec<(HeaderName, HeaderValue)> {
    let refused = headers.iter().filter(|(name, _)| is_refused(name.as_str(), allowed));
    let refused: Vec<_> = refused.map(|(name, value)| (name.clone(), value.clone())).collect();
    for (name, _) in &refused {
        headers.remove(name);
    }
    refused
}

fn is_refused(name: &str, allowed: HeaderNames) -> bool {
    if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        return RESERVED.contains(&name);
    }
    allowed == HeaderNames::Plain || RESERVED.contains(&name.replace(|it: char| !it.is_ascii_alphanumeric(), "-").as_str())
}

/// 32 hexadecimal digits, as in nginx. They are unique, but no secret.
pub fn new_request_id() -> HeaderValue {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    static SEED: LazyLock<u64> = LazyLock::new(|| {
        let mut bytes = [0; 8];
        SystemRandom::new().fill(&mut bytes).map_or(std::process::id().into(), |()| u64::from_le_bytes(bytes))
    });
    let id = xxhash_rust::xxh3::xxh3_128_with_seed(&COUNT.fetch_add(1, Ordering::Relaxed).to_le_bytes(), *SEED);
    let digits: [u8; 32] = std::array::from_fn(|position| b"0123456789abcdef"[(id >> (4 * position)) as usize & 15]);
    HeaderValue::from_bytes(&digits).unwrap_or(HeaderValue::from_static("unknown"))
}

/// The proxies that a request has passed. It is read before the route's filters and written after them, so that none can reset
/// it.
pub struct Hops(Vec<HeaderValue>);

impl Hops {
    pub fn from_headers(headers: &HeaderMap) -> Hops {
        Hops(headers.get_all(LOOP_HEADER).iter().cloned().collect())
    }

    pub fn is_loop(&self) -> bool {
        let tokens = self.0.iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
        tokens.filter(|token| token.trim_ascii() == LOOP_TOKEN.as_bytes()).count() >= MAX_HOPS
    }

    /// Adds this hop.
    pub fn write(&self, headers: &mut HeaderMap) {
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
