//! The filters of a rule, compiled.

use std::{net::IpAddr, sync::Arc};

use http::{HeaderName, HeaderValue, Method, StatusCode};
use regex::bytes::Regex;
use trireme_gateway_rules::{
    patterns::regex,
    table::{self, ClientCheck, Compression, Cors, Filter, RateLimit, Redirect, ResponseRewrites, TextMatch},
};
use trireme_primitives::ip_cidr::IpCidr;

use crate::{
    filters::{
        auth_cache::AuthCache,
        basic_auth::BasicAuth,
        headers::HeaderChanges,
        locations::PathChange,
        templates::{HeaderTemplates, Template},
    },
    sequence::Sequence,
    upstream::{Pool, Pools},
};

/// A [`Filter`] that is ready to act.
pub enum CompiledFilter {
    Refuse(StatusCode),
    HttpsRedirect(Vec<String>),
    AllowSources(Vec<IpCidr>),
    DenySources(Vec<IpCidr>),
    DenyHeader(HeaderName, Vec<Text>),
    RateLimit { limit: Box<RateLimit>, exempt: Vec<IpCidr> },
    Cors(Box<Cors>),
    BasicAuth(Box<BasicAuth>),
    ClientCertificate { check: Box<ClientCheck>, subject: Option<Regex>, error_page: Option<Template> },
    AuthRequest(Box<AuthRequest>),
    ExternalAuth(Box<ExternalAuth>),
    AnyOf(Vec<Box<[CompiledFilter]>>),
    BodyLimit(u64),
    RequestHeaders(Box<HeaderChanges>),
    ResponseHeaders(Box<HeaderChanges>),
    SetRequestHeaders(HeaderTemplates),
    SetResponseHeaders(HeaderTemplates),
    Redirect { redirect: Box<Redirect>, path: Option<PathChange> },
    RedirectTo { url: Template, status: StatusCode, keeps_query: bool },
    Rewrite { host: Option<HeaderValue>, path: Option<PathChange> },
    RewriteResponse { rewrites: Box<ResponseRewrites>, location: Option<(Template, Template)> },
    Mirror { to: Arc<Pool>, share: u64, of: u64, sequence: Sequence },
    MirrorTo { to: Box<Destination>, has_body: bool },
    ErrorPages(Box<ErrorPages>),
    Throttle { bytes_per_second: u64, after_bytes: u64 },
    Compress(Compression),
}

impl CompiledFilter {
    /// Whether it lets a connection from this address be passed on as it is.
    pub fn admits_connection(&self, address: IpAddr) -> bool {
        match self {
            CompiledFilter::Refuse(_) => false,
            CompiledFilter::AllowSources(ranges) => ranges.iter().any(|range| range.contains(address)),
            CompiledFilter::DenySources(ranges) => !ranges.iter().any(|range| range.contains(address)),
            CompiledFilter::AnyOf(lists) => {
                lists.iter().any(|filters| filters.iter().all(|filter| filter.admits_connection(address)))
            }
            _ => true,
        }
    }
}

pub enum Text {
    Exact(String),
    Regex(Regex),
}

impl Text {
    pub fn new(text: &TextMatch) -> Option<Text> {
        match text {
            TextMatch::Exact(text) => Some(Text::Exact(text.clone())),
            TextMatch::Regex(pattern) => regex(pattern).ok().map(Text::Regex),
        }
    }

    pub fn matches(&self, value: &[u8]) -> bool {
        match self {
            Text::Exact(text) => text.as_bytes() == value,
            Text::Regex(regex) => regex.is_match(value),
        }
    }
}

/// See [`table::Destination`].
pub struct Destination {
    pub pool: Option<Arc<Pool>>,
    pub has_tls: Option<bool>,
    pub host: Option<HeaderValue>,
    pub target: Template,
}

pub struct AuthRequest {
    pub to: Destination,
    pub method: Method,
    pub headers: HeaderTemplates,
    pub response_headers: Vec<HeaderName>,
    pub sign_in: Option<Template>,
    pub always_sets_cookies: bool,
    pub cache: Option<AuthCache>,
}

pub struct ExternalAuth {
    pub pool: Arc<Pool>,
    pub settings: table::ExternalAuth,
}

pub struct ErrorPages {
    pub pool: Arc<Pool>,
    pub settings: table::ErrorPages,
}

pub fn status(code: u16) -> StatusCode {
    StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

fn parse_ranges(texts: &[String]) -> Option<Vec<IpCidr>> {
    texts.iter().map(|text| text.parse().ok()).collect()
}

/// Compiles the filters of one rule.
pub struct Compiler<'a> {
    pub pools: &'a mut Pools,
    /// A template has a variable that needs the headers as the client has sent them.
    pub needs_headers: bool,
}

impl Compiler<'_> {
    /// The leader has checked the filters. One that cannot be read nevertheless closes the rule.
    pub fn filters(&mut self, filters: &[Filter]) -> Box<[CompiledFilter]> {
        filters
            .iter()
            .map(|filter| self.filter(filter).unwrap_or(CompiledFilter::Refuse(StatusCode::INTERNAL_SERVER_ERROR)))
            .collect()
    }

    pub fn template(&mut self, text: &str) -> Option<Template> {
        Template::new(text).inspect(|template| self.needs_headers |= template.needs_headers())
    }

    fn filter(&mut self, filter: &Filter) -> Option<CompiledFilter> {
        Some(match filter {
            Filter::Refuse(code) => CompiledFilter::Refuse(status(*code)),
            Filter::HttpsRedirect(hosts) => CompiledFilter::HttpsRedirect(hosts.clone()),
            Filter::AllowSources(texts) => CompiledFilter::AllowSources(parse_ranges(texts)?),
            Filter::DenySources(texts) => CompiledFilter::DenySources(parse_ranges(texts)?),
            Filter::DenyHeader(name, texts) => {
                CompiledFilter::DenyHeader(name.parse().ok()?, texts.iter().map(Text::new).collect::<Option<_>>()?)
            }
            Filter::RateLimit(limit) => {
                CompiledFilter::RateLimit { limit: Box::new(limit.clone()), exempt: parse_ranges(&limit.exempt)? }
            }
            Filter::Cors(cors) => CompiledFilter::Cors(Box::new(cors.clone())),
            Filter::BasicAuth(auth) => CompiledFilter::BasicAuth(Box::new(BasicAuth::new(auth))),
            Filter::ClientCertificate(check) => CompiledFilter::ClientCertificate {
                check: Box::new(check.clone()),
                subject: check.subject.as_deref().map(regex).transpose().ok()?,
                error_page: match &check.error_page {
                    Some(text) => Some(self.template(text)?),
                    None => None,
                },
            },
            Filter::AuthRequest(auth) => CompiledFilter::AuthRequest(Box::new(self.auth_request(auth)?)),
            Filter::ExternalAuth(auth) => CompiledFilter::ExternalAuth(Box::new(ExternalAuth {
                pool: self.pools.get(&auth.to),
                settings: (**auth).clone(),
            })),
            Filter::AnyOf(lists) => CompiledFilter::AnyOf(lists.iter().map(|filters| self.filters(filters)).collect()),
            Filter::BodyLimit(bytes) => CompiledFilter::BodyLimit(*bytes),
            Filter::RequestHeaders(changes) => CompiledFilter::RequestHeaders(Box::new(HeaderChanges::new(changes)?)),
            Filter::ResponseHeaders(changes) => CompiledFilter::ResponseHeaders(Box::new(HeaderChanges::new(changes)?)),
            Filter::SetRequestHeaders(headers) => CompiledFilter::SetRequestHeaders(self.headers(headers)?),
            Filter::SetResponseHeaders(headers) => CompiledFilter::SetResponseHeaders(self.headers(headers)?),
            Filter::Redirect(redirect) => CompiledFilter::Redirect {
                redirect: Box::new(redirect.clone()),
                path: match &redirect.path {
                    Some(change) => Some(self.path_change(change)?),
                    None => None,
                },
            },
            Filter::RedirectTo { url, code, keeps_query } => {
                CompiledFilter::RedirectTo { url: self.template(url)?, status: status(*code), keeps_query: *keeps_query }
            }
            Filter::Rewrite { hostname, path } => CompiledFilter::Rewrite {
                host: hostname.as_ref().map(HeaderValue::try_from).transpose().ok()?,
                path: match path {
                    Some(change) => Some(self.path_change(change)?),
                    None => None,
                },
            },
            Filter::RewriteResponse(rewrites) => {
                let location = match &rewrites.location {
                    Some((from, to)) => Some((self.template(from)?, self.template(to)?)),
                    None => None,
                };
                CompiledFilter::RewriteResponse { rewrites: Box::new(rewrites.clone()), location }
            }
            Filter::Mirror { to, share, of } => CompiledFilter::Mirror {
                to: self.pools.get(to),
                share: (*share).into(),
                of: (*of).into(),
                sequence: Sequence::default(),
            },
            Filter::MirrorTo { to, has_body } => {
                CompiledFilter::MirrorTo { to: Box::new(self.destination(to)?), has_body: *has_body }
            }
            Filter::ErrorPages(pages) => CompiledFilter::ErrorPages(Box::new(ErrorPages {
                pool: self.pools.get(&pages.server),
                settings: (**pages).clone(),
            })),
            Filter::Throttle { bytes_per_second, after_bytes } => {
                CompiledFilter::Throttle { bytes_per_second: *bytes_per_second, after_bytes: *after_bytes }
            }
            Filter::Compress(compression) => CompiledFilter::Compress(compression.clone()),
        })
    }

    fn path_change(&mut self, change: &table::PathChange) -> Option<PathChange> {
        Some(match change {
            table::PathChange::Whole(path) => PathChange::Whole(path.clone()),
            table::PathChange::Prefix(path) => PathChange::Prefix(path.clone()),
            table::PathChange::Template(text) => PathChange::Template(self.template(text)?),
        })
    }

    fn headers(&mut self, headers: &[(String, String)]) -> Option<HeaderTemplates> {
        let compiled = headers.iter().map(|(name, value)| Some((name.parse().ok()?, self.template(value)?)));
        compiled.collect::<Option<_>>().map(HeaderTemplates)
    }

    fn destination(&mut self, destination: &table::Destination) -> Option<Destination> {
        Some(Destination {
            pool: destination.upstream.as_ref().map(|upstream| self.pools.get(upstream)),
            has_tls: destination.has_tls,
            host: destination.host.as_ref().map(HeaderValue::try_from).transpose().ok()?,
            target: self.template(&destination.target)?,
        })
    }

    fn auth_request(&mut self, auth: &table::AuthRequest) -> Option<AuthRequest> {
        let cache = match &auth.cache {
            Some(cache) => Some(AuthCache::new(self.template(&cache.key)?, cache.lifetimes.clone())),
            None => None,
        };
        Some(AuthRequest {
            to: self.destination(&auth.to)?,
            method: auth.method.parse().ok()?,
            headers: self.headers(&auth.headers)?,
            response_headers: auth.response_headers.iter().map(|name| name.parse().ok()).collect::<Option<_>>()?,
            sign_in: match &auth.sign_in {
                Some(text) => Some(self.template(text)?),
                None => None,
            },
            always_sets_cookies: auth.always_sets_cookies,
            cache,
        })
    }
}
