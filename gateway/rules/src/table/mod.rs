//! What a gateway does with each connection and request.
//!
//! The port and the host name choose a [`Listener`]. It names a set of routes. Of the [`Host`]s of that set, the gateway tries
//! the one with the exact name, then those with wildcards, then the one without a name. It takes the first [`Rule`] that matches.
//!
//! Nodes of the previous release read this table too. They skip fields that they do not know, but cannot read a new variant, so
//! `compatibility.rs` stores a stand-in for each rule that has one.

mod backends;
mod filters;
mod tls;

use std::{net::IpAddr, sync::Arc};

use serde::{Deserialize, Serialize};

pub use self::{backends::*, filters::*, tls::*};

/// What ingress-nginx returns for a route that does not work.
pub const UNAVAILABLE: u16 = 503;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Item {
    Listener(Box<Listener>),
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
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: ListenerTls,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Port {
    /// The Service that leads to the gateway, as `namespace/name`.
    pub front: String,
    /// The port that clients use.
    pub public: u16,
    /// The port at the gateway's address on each node. No other front has it.
    pub internal: u16,
    /// The gateway also listens at the public port, on all addresses of its node.
    pub is_on_host: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub proxies: TrustedProxies,
    /// The set of routes for the requests that match no rule of their listener.
    #[serde(default, skip_serializing_if = "is_default")]
    pub default_routes: Option<String>,
    /// The addresses of the front's load balancer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub addresses: Vec<IpAddr>,
}

/// What the gateway believes of the proxies in front of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrustedProxies {
    pub ranges: Vec<String>,
    /// Their connections start with a header of the PROXY protocol.
    pub sends_proxy_protocol: bool,
    /// The header in which they list the client's address.
    pub address_header: Option<String>,
    /// They also say which scheme, host and port the client has used.
    pub sends_origin: bool,
    /// Backends get the whole list of addresses in `X-Forwarded-For`.
    pub extends_list: bool,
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    pub routes: String,
    /// Empty for all names.
    pub hostname: String,
    pub wildcard: Wildcard,
    pub rules: Vec<Rule>,
    /// The namespace that this host of Ingresses belongs to. A request that matches none of the rules goes on only to rules of
    /// that namespace.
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
    /// Without any, the response is 500.
    pub backends: Vec<Backend>,
    pub timeouts: Timeouts,
    pub affinity: Option<Affinity>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub handling: Arc<Handling>,
    /// The values of [`OF_ENTRY`](crate::variables::OF_ENTRY), as far as its templates need them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub variables: Box<[(String, String)]>,
    /// Set only in the stored table, where this rule is a stand-in for older nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub actual: Option<Box<Rule>>,
}

/// Settings that are the same for most rules. The defaults follow the Gateway API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Handling {
    /// A body without a length is read first, so that the backend gets a length. Up to this many bytes of it stay in memory.
    pub buffer_bytes: Option<u64>,
    /// The value of `Strict-Transport-Security`.
    pub hsts: Option<String>,
    pub generates_request_id: bool,
    pub hides_server_header: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub allows_underscores: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub skips_access_log: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub uses_http_1_0: bool,
    /// In place of 308.
    #[serde(skip_serializing_if = "is_default")]
    pub https_redirect_code: Option<u16>,
    #[serde(skip_serializing_if = "is_default")]
    pub retry: Retry,
}

impl Handling {
    /// For an Ingress without annotations and settings.
    pub fn of_ingress() -> Handling {
        Handling {
            buffer_bytes: Some(64 * 1024),
            hsts: Some("max-age=31536000; includeSubDomains".to_owned()),
            generates_request_id: true,
            hides_server_header: true,
            ..Handling::default()
        }
    }
}

impl Rule {
    /// A rule that only keeps its requests away from later rules.
    pub(crate) fn refusing(source: Source, matches: Match, code: u16) -> Rule {
        Rule { source, matches, filters: vec![Filter::Refuse(code)], ..Rule::default() }
    }

    /// Includes the filters of its backends.
    pub fn all_filters(&self) -> impl Iterator<Item = &Filter> {
        self.filters.iter().chain(self.backends.iter().flat_map(|backend| &backend.filters))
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

impl Item {
    /// The Services that it leads to.
    pub fn services(&self) -> Vec<&ServicePort> {
        let Item::Host(host) = self else { return Vec::new() };
        let mut upstreams = Vec::new();
        for rule in &host.rules {
            upstreams.extend(rule.all_filters().flat_map(Filter::upstreams));
            for backend in &rule.backends {
                if let BackendTarget::Upstream(upstream) = &backend.target {
                    upstreams.push(upstream);
                }
            }
        }
        upstreams.into_iter().filter(|upstream| upstream.external.is_none()).map(|upstream| &upstream.service).collect()
    }

    pub fn hostname(&self) -> &str {
        match self {
            Item::Listener(listener) => &listener.hostname,
            Item::Host(host) => &host.hostname,
        }
    }
}

/// Whether a name, or a name with a wildcard, is among the names that `pattern` matches.
pub fn covers(pattern: &str, name: &str) -> bool {
    pattern.is_empty() || pattern == name || pattern.strip_prefix('*').is_some_and(|suffix| name.ends_with(suffix))
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
