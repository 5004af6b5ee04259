//! What a rule does to a request and its response. A template is a text with [variables](crate::variables).

use std::collections::BTreeMap;

use http::HeaderName;
use serde::{Deserialize, Serialize};

use super::{ClientCheck, Destination, TextMatch, Upstream, is_default};
use crate::error::ValueError;

/// They say where a message ends, or belong to one connection. A route that changed them could smuggle requests.
const FIXED_HEADERS: [&str; 6] = ["content-length", "transfer-encoding", "connection", "upgrade", "te", "keep-alive"];

/// The name in lower case.
///
/// # Errors
/// When no route may change the header.
pub fn changeable_header(name: &str) -> Result<String, ValueError> {
    match HeaderName::try_from(name) {
        Ok(name) if !FIXED_HEADERS.contains(&name.as_str()) => Ok(name.as_str().to_owned()),
        _ => Err(ValueError::UnchangeableHeader(name.to_owned())),
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Filter {
    /// Responds with this code.
    Refuse(u16),
    /// For the requests whose host one of these [`covers`](super::covers).
    HttpsRedirect(Vec<String>),
    AllowSources(Vec<String>),
    DenySources(Vec<String>),
    RateLimit(RateLimit),
    Cors(Cors),
    BasicAuth(BasicAuth),
    BodyLimit(u64),
    RequestHeaders(HeaderChanges),
    ResponseHeaders(HeaderChanges),
    Redirect(Redirect),
    Rewrite {
        hostname: Option<String>,
        path: Option<PathChange>,
    },
    /// For `share` of `of` requests.
    Mirror {
        to: Upstream,
        share: u32,
        of: u32,
    },
    /// Responds with 403 if the header matches.
    DenyHeader(String, Vec<TextMatch>),
    ClientCertificate(ClientCheck),
    AuthRequest(Box<AuthRequest>),
    ExternalAuth(Box<ExternalAuth>),
    /// The request must pass all filters of at least one list.
    AnyOf(Vec<Vec<Filter>>),
    /// `url` is a template.
    RedirectTo {
        url: String,
        code: u16,
        keeps_query: bool,
    },
    /// The values are templates. An empty result removes the header.
    SetRequestHeaders(Vec<(String, String)>),
    SetResponseHeaders(Vec<(String, String)>),
    RewriteResponse(ResponseRewrites),
    MirrorTo {
        to: Box<Destination>,
        has_body: bool,
    },
    ErrorPages(Box<ErrorPages>),
    /// Limits the speed of each response.
    Throttle {
        bytes_per_second: u64,
        after_bytes: u64,
    },
    Compress(Compression),
}

impl Filter {
    /// Whether it keeps some clients out altogether.
    pub(crate) fn restricts_access(&self) -> bool {
        matches!(
            self,
            Filter::Refuse(_)
                | Filter::AllowSources(_)
                | Filter::DenySources(_)
                | Filter::BasicAuth(_)
                | Filter::ClientCertificate(_)
                | Filter::AuthRequest(_)
                | Filter::ExternalAuth(_)
                | Filter::AnyOf(_)
        )
    }

    /// Whether a request that avoids it may get something that it should not. The Gateway API's filters count, because a route
    /// can protect a path by redirecting it or by removing a header.
    pub fn may_protect(&self) -> bool {
        self.restricts_access()
            || matches!(
                self,
                Filter::RateLimit(_)
                    | Filter::RequestHeaders(_)
                    | Filter::Redirect(_)
                    | Filter::RedirectTo { .. }
                    | Filter::Rewrite { .. }
            )
    }

    pub(super) fn upstreams(&self) -> Vec<&Upstream> {
        match self {
            Filter::Mirror { to, .. } => vec![to],
            Filter::MirrorTo { to, .. } => to.upstream.iter().collect(),
            Filter::AuthRequest(auth) => auth.to.upstream.iter().collect(),
            Filter::ExternalAuth(auth) => vec![&auth.to],
            Filter::ErrorPages(pages) => vec![&pages.server],
            Filter::AnyOf(lists) => lists.iter().flatten().flat_map(Filter::upstreams).collect(),
            _ => Vec::new(),
        }
    }
}

/// For each client's address. Zero is no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    pub per_second: u32,
    pub per_minute: u32,
    /// How many times as many requests may come at once.
    pub burst_factor: u32,
    pub concurrent: u32,
    pub exempt: Vec<String>,
    /// In place of 503, for a client above a rate, and for one with too many requests at once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub codes: [Option<u16>; 2],
}

/// `*` in a list stands for everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cors {
    pub origins: Vec<String>,
    pub methods: Vec<String>,
    pub headers: Vec<String>,
    pub exposed_headers: Vec<String>,
    pub allows_credentials: bool,
    pub max_age_seconds: u32,
    /// Every `OPTIONS` of an allowed origin is a preflight, other origins are left to the backend, and a wildcard is one label.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_like_nginx: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BasicAuth {
    pub realm: String,
    /// The hashes of `htpasswd`, by user.
    pub users: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeaderChanges {
    pub set: Vec<(String, String)>,
    pub add: Vec<(String, String)>,
    pub remove: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redirect {
    pub scheme: Option<String>,
    pub hostname: Option<String>,
    pub port: Option<u16>,
    pub path: Option<PathChange>,
    pub code: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PathChange {
    Whole(String),
    /// Replaces the prefix that has matched.
    Prefix(String),
    /// A template of the whole path. If it ends with `?`, the request's query is dropped.
    Template(String),
}

/// The subrequest of nginx's `auth_request`. Any 2xx lets the client in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthRequest {
    pub to: Destination,
    pub method: String,
    /// They replace the client's, as in [`Filter::SetRequestHeaders`].
    pub headers: Vec<(String, String)>,
    /// The headers of the response that the backend gets.
    pub response_headers: Vec<String>,
    /// A template of the URL to which clients are redirected instead of getting 401.
    pub sign_in: Option<String>,
    /// The server's cookies are also set on error responses.
    pub always_sets_cookies: bool,
    pub cache: Option<AuthCache>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthCache {
    /// A template.
    pub key: String,
    /// How many milliseconds a response with each code stays valid.
    pub lifetimes: Vec<(u16, u64)>,
}

/// Envoy's ext_authz, as in the Gateway API. It uses gRPC or HTTP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalAuth {
    pub to: Upstream,
    pub is_grpc: bool,
    pub path_prefix: String,
    /// If it is empty, gRPC gets all headers, and HTTP only `Host` and `Authorization`.
    pub request_headers: Vec<String>,
    /// If it is empty, the backend gets all headers of the response.
    pub response_headers: Vec<String>,
    /// With more than zero, the server gets the body, and a larger one is refused.
    pub body_limit_bytes: u64,
}

/// Another server provides the responses for some errors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorPages {
    pub server: Upstream,
    pub codes: Vec<u16>,
    /// Otherwise only the gateway's own errors are replaced.
    pub replaces_backend_errors: bool,
    /// It also gets the requests while the backend has no endpoint, as they are.
    pub is_fallback: bool,
    pub service_name: String,
    pub service_port: String,
}

/// nginx's `proxy_redirect`, `proxy_cookie_domain` and `proxy_cookie_path`. Each is a pair of what is found and its replacement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseRewrites {
    /// Both are templates.
    pub location: Option<(String, String)>,
    pub cookie_domain: Option<(String, String)>,
    pub cookie_path: Option<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compression {
    /// Media types. `*` stands for all.
    pub types: Vec<String>,
    pub level: u32,
    pub min_bytes: u64,
}
