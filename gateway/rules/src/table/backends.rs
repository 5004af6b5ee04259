//! Where a rule sends its requests, and how.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Certificate, Filter, TlsPolicy, is_default};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    pub weight: u32,
    pub target: BackendTarget,
    pub filters: Vec<Filter>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub balance: Balance,
    /// A canary without endpoints leaves its requests to the other backend.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_canary: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignores_affinity: bool,
}

impl Backend {
    pub fn new(target: BackendTarget) -> Backend {
        Backend { weight: 1, target, filters: Vec::new(), balance: Balance::default(), is_canary: false, ignores_affinity: false }
    }
}

/// How an endpoint is chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Balance {
    #[default]
    RoundRobin,
    /// The faster of two, by the moving average of their latencies.
    LeastLatency,
    /// Requests with the same key share the same `subset` endpoints, on all nodes. The key is a template.
    Hash { key: String, subset: u32 },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackendTarget {
    Upstream(Upstream),
    /// Its share of the requests gets this code.
    Invalid(u16),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Upstream {
    pub service: ServicePort,
    pub is_http2: bool,
    pub tls: Option<Box<BackendTls>>,
    pub prefers_zone: bool,
    /// Its endpoints are the addresses of a name, and not the Service's endpoints.
    #[serde(default, skip_serializing_if = "is_default")]
    pub external: Option<Box<External>>,
    /// A URL or an external name has chosen it, so it must not lead to a node, a master or a metadata service.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_guarded: bool,
    /// Raises the limit of a response's head.
    #[serde(default, skip_serializing_if = "is_default")]
    pub response_head_bytes: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct External {
    /// A DNS name or an IP address.
    pub host: String,
    pub port: u16,
    /// The private addresses that it may have.
    pub allowed_ranges: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServicePort {
    pub namespace: String,
    pub name: String,
    /// The port's name, as EndpointSlices have it.
    pub port: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BackendTls {
    /// Sent in the handshake.
    pub server_name: Option<String>,
    pub trust: Trust,
    /// If there are any, the certificate must have one of these DNS names or URIs, and not the server's name.
    pub alternative_names: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub client_certificate: Option<Certificate>,
    /// The name is checked, but not sent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hides_name: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub policy: TlsPolicy,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Trust {
    #[default]
    Anybody,
    System,
    /// PEM.
    #[serde(rename = "Authorities")]
    CaBundle(Arc<str>),
}

/// In milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Timeouts {
    pub connect: u64,
    /// Between two parts of the request's body.
    pub send: Option<u64>,
    /// Until the response starts, and between two parts of it.
    pub read: Option<u64>,
    /// For the whole exchange with one endpoint.
    pub attempt: Option<u64>,
    pub request: Option<u64>,
}

impl Default for Timeouts {
    fn default() -> Self {
        Timeouts { connect: 5_000, send: Some(60_000), read: None, attempt: None, request: None }
    }
}

/// A cookie keeps a client at one endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Affinity {
    pub cookie: String,
    /// What follows the value in `Set-Cookie`.
    pub attributes: String,
    /// Over HTTPS, the cookie also gets `Secure`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub follows_scheme: bool,
    /// The browsers that drop a cookie with `SameSite=None` get it without that.
    #[serde(default, skip_serializing_if = "is_default")]
    pub spares_old_browsers: bool,
}

/// When a request goes to another endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Retry {
    /// With the first one.
    pub attempts: u32,
    /// After a connection has failed.
    pub after_errors: bool,
    /// After the response has taken too long.
    pub after_timeouts: bool,
    pub after_codes: Vec<u16>,
    /// Even if the endpoint may have acted on a request that is not idempotent.
    pub repeats_any_method: bool,
    /// No attempt starts later than this after the request.
    pub within_ms: Option<u64>,
    pub backoff_ms: u64,
}

impl Retry {
    pub const MAX_ATTEMPTS: u32 = 10;
}

impl Default for Retry {
    fn default() -> Self {
        Retry {
            attempts: 3,
            after_errors: true,
            after_timeouts: false,
            after_codes: Vec::new(),
            repeats_any_method: false,
            within_ms: None,
            backoff_ms: 0,
        }
    }
}

/// The URL in an annotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// `None` for a host that this front serves. The gateway then routes the request itself.
    pub upstream: Option<Upstream>,
    /// `None` for the scheme of the client's request.
    pub has_tls: Option<bool>,
    /// `None` for the host of the client's request.
    pub host: Option<String>,
    /// A template of the path and the query.
    pub target: String,
}
