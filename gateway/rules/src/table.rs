//! What a gateway does with each connection and request.
//!
//! The port and the host name choose a [`Listener`]. It names a set of routes. Of the [`Host`]s of that set, the gateway tries the
//! one with the exact name, then those with wildcards, then the one without a name. It takes the first [`Rule`] that matches.
//!
//! Nodes of the previous release read this table too. They skip fields that they do not know, but cannot read a new variant.

use std::{collections::BTreeMap, fmt, sync::Arc};

use regex::bytes::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

/// What ingress-nginx answers for a route that does not work.
pub const UNAVAILABLE: u16 = 503;
/// The limits of one regular expression. Those of real routes need a tenth.
const REGEX_LIMIT_BYTES: usize = 256 * 1024;
const REGEX_CACHE_BYTES: usize = 64 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Item {
    Listener(Listener),
    Host(Host),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listener {
    pub port: Port,
    /// Empty for all names. `*.` at the start stands for one or more labels.
    pub hostname: String,
    pub protocol: Protocol,
    pub certificates: Vec<Certificate>,
    pub routes: String,
    /// The namespace of the Ingress that provides the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// The Service that leads to the gateway, as `namespace/name`.
    pub front: String,
    /// The port that clients use.
    pub public: u16,
    /// The port at the gateway's address on each node. No other front has it.
    pub internal: u16,
    /// The gateway also listens at the public port, on all addresses of its node.
    pub is_on_host: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    Http,
    Https,
    TlsPassthrough,
    TlsTerminate,
    Tcp,
}

impl Protocol {
    pub fn starts_with_tls(self) -> bool {
        matches!(self, Self::Https | Self::TlsPassthrough | Self::TlsTerminate)
    }
}

/// PEM.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Certificate {
    pub chain: Arc<str>,
    pub key: Arc<str>,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Certificate").finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    pub routes: String,
    /// Empty for all names.
    pub hostname: String,
    pub wildcard: Wildcard,
    pub rules: Vec<Rule>,
    /// The namespace that this host of Ingresses belongs to. A request that matches none of the rules goes on only to rules of that
    /// namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
}

/// What `*.` at the start of a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wildcard {
    OneLabel,
    Labels,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    pub source: Source,
    pub matches: Match,
    /// In the order in which they act on a request.
    pub filters: Vec<Filter>,
    /// Without any, the answer is 500.
    pub backends: Vec<Backend>,
    pub timeouts: Timeouts,
    pub affinity: Option<Affinity>,
}

impl Rule {
    /// A rule that only keeps its requests away from later rules.
    pub(crate) fn refusing(source: Source, matches: Match, code: u16) -> Rule {
        Rule { source, matches, filters: vec![Filter::Refuse(code)], ..Rule::default() }
    }
}

/// The object that a rule comes from, for logs and metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Source {
    pub kind: String,
    pub namespace: String,
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Match {
    pub path: PathMatch,
    pub method: Option<String>,
    pub headers: Vec<(String, TextMatch)>,
    pub query: Vec<(String, TextMatch)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PathMatch {
    #[default]
    Any,
    Exact(String),
    /// Whole segments: `/a` matches `/a/b`, but not `/ab`.
    Prefix(String),
    StartsWith(String),
    Regex(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TextMatch {
    Exact(String),
    Regex(String),
}

/// The time that an expression needs is linear in the text.
///
/// # Errors
/// One line that says what is wrong with it.
pub fn regex(pattern: &str) -> Result<Regex, String> {
    let built = RegexBuilder::new(pattern).unicode(false).size_limit(REGEX_LIMIT_BYTES).dfa_size_limit(REGEX_CACHE_BYTES).build();
    built.map_err(|error| error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned())
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Filter {
    /// Answers with this code.
    Refuse(u16),
    /// For the requests whose host one of these [`covers`].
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
}

impl Filter {
    /// Whether it keeps some clients out altogether.
    pub(crate) fn restricts_access(&self) -> bool {
        matches!(self, Filter::Refuse(_) | Filter::AllowSources(_) | Filter::DenySources(_) | Filter::BasicAuth(_))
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
    /// The whole path, in which `$1` to `$9` stand for the groups of the expression that has matched.
    Template(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    pub weight: u32,
    pub target: Target,
    pub filters: Vec<Filter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    Upstream(Upstream),
    /// Its share of the requests gets this code.
    Invalid(u16),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Upstream {
    pub service: ServicePort,
    pub is_http2: bool,
    pub tls: Option<BackendTls>,
    pub prefers_zone: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServicePort {
    pub namespace: String,
    pub name: String,
    /// The port's name, as EndpointSlices have it.
    pub port: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BackendTls {
    /// Sent in the handshake.
    pub server_name: Option<String>,
    pub trust: Trust,
    /// If there are any, the certificate must have one of these DNS names or URIs, and not the server's name.
    pub alternative_names: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Trust {
    Anybody,
    System,
    /// PEM.
    Authorities(Arc<str>),
}

/// In milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Affinity {
    pub cookie: String,
    /// What follows the value in `Set-Cookie`.
    pub attributes: String,
}

impl Item {
    /// The Services that it leads to.
    pub fn services(&self) -> Vec<&ServicePort> {
        let Item::Host(host) = self else { return Vec::new() };
        let mut services = Vec::new();
        for rule in &host.rules {
            for filter in rule.filters.iter().chain(rule.backends.iter().flat_map(|backend| &backend.filters)) {
                if let Filter::Mirror { to, .. } = filter {
                    services.push(&to.service);
                }
            }
            for backend in &rule.backends {
                if let Target::Upstream(upstream) = &backend.target {
                    services.push(&upstream.service);
                }
            }
        }
        services
    }

    pub fn hostname(&self) -> &str {
        match self {
            Item::Listener(Listener { hostname, .. }) | Item::Host(Host { hostname, .. }) => hostname,
        }
    }
}

/// Whether a name, or a name with a wildcard, is among those of `pattern`.
pub fn covers(pattern: &str, name: &str) -> bool {
    pattern.is_empty() || pattern == name || pattern.strip_prefix('*').is_some_and(|suffix| name.ends_with(suffix))
}
