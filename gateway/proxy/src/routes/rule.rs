//! One rule, with its expressions compiled and its backends' pools.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use http::{HeaderName, HeaderValue, Method, StatusCode, request::Parts};
use regex::bytes::Regex;
use trireme_gateway_rules::table::{
    self, Affinity, Cors, Filter, PathChange, PathMatch, RateLimit, Redirect, Source, Target, TextMatch, Timeouts,
};
use trireme_primitives::ip_cidr::IpCidr;

use super::sources::{Metrics, SourceState};
use crate::{
    filters::{basic_auth::BasicAuth, forwarded::HeaderNames, headers::HeaderChanges},
    path,
    sequence::Sequence,
    upstream::{Pool, Pools},
};

pub struct Rule {
    pub source: Arc<SourceState>,
    /// With the key of its path.
    pub path: PathMatch,
    pub regex: Option<Box<Regex>>,
    conditions: Box<[Condition]>,
    pub header_names: HeaderNames,
    pub steps: Box<[Step]>,
    pub backends: Box<[Backend]>,
    turns: Sequence,
    pub timeouts: Timeouts,
    pub affinity: Option<Box<Affinity>>,
}

enum Condition {
    Method(Method),
    Header(HeaderName, Text),
    Query(String, Text),
}

enum Text {
    Exact(String),
    Regex(Regex),
}

pub struct Backend {
    pub weight: u64,
    pub pool: Result<Arc<Pool>, StatusCode>,
    pub steps: Box<[Step]>,
}

/// A [`Filter`] that is ready to act.
pub enum Step {
    Refuse(StatusCode),
    HttpsRedirect(Vec<String>),
    AllowSources(Vec<IpCidr>),
    DenySources(Vec<IpCidr>),
    RateLimit { limit: RateLimit, exempt: Vec<IpCidr> },
    Cors(Box<Cors>),
    BasicAuth(Box<BasicAuth>),
    BodyLimit(u64),
    RequestHeaders(HeaderChanges),
    ResponseHeaders(HeaderChanges),
    Redirect(Box<Redirect>),
    Rewrite { host: Option<HeaderValue>, path: Option<PathChange> },
    Mirror { to: Arc<Pool>, share: u64, of: u64, turns: Sequence },
}

/// What rules share.
#[derive(Default)]
pub struct Shared {
    pub pools: Pools,
    pub metrics: Arc<Metrics>,
    pub sources: HashMap<Source, Weak<SourceState>>,
}

impl Shared {
    pub fn source(&mut self, source: &Source) -> Arc<SourceState> {
        self.sources.get(source).and_then(Weak::upgrade).unwrap_or_else(|| {
            let state = Arc::new(SourceState::new(source.clone(), self.metrics.clone()));
            self.sources.insert(source.clone(), Arc::downgrade(&state));
            state
        })
    }
}

impl Rule {
    /// The leader has checked the rule. A filter that cannot be read nevertheless closes it. `None` if it cannot be matched.
    pub fn new(rule: &table::Rule, shared: &mut Shared) -> Option<Rule> {
        let matches = &rule.matches;
        let mut conditions = Vec::new();
        if let Some(method) = &matches.method {
            conditions.push(Condition::Method(method.parse().ok()?));
        }
        for (name, text) in &matches.headers {
            conditions.push(Condition::Header(name.parse().ok()?, Text::new(text)?));
        }
        for (name, text) in &matches.query {
            conditions.push(Condition::Query(name.clone(), Text::new(text)?));
        }
        let (path, regex) = match &matches.path {
            PathMatch::Any => (PathMatch::Prefix(String::new()), None),
            PathMatch::Exact(text) => (PathMatch::Exact(path::key(text)), None),
            PathMatch::Prefix(text) => (PathMatch::Prefix(path::key(text).trim_end_matches('/').to_owned()), None),
            PathMatch::StartsWith(text) => (PathMatch::StartsWith(path::key(text)), None),
            PathMatch::Regex(pattern) => (matches.path.clone(), Some(Box::new(table::regex(pattern).ok()?))),
        };
        let backends = rule.backends.iter().map(|backend| Backend {
            weight: backend.weight.into(),
            pool: match &backend.target {
                Target::Upstream(upstream) => Ok(shared.pools.get(upstream)),
                Target::Invalid(code) => Err(status(*code)),
            },
            steps: steps(&backend.filters, &mut shared.pools),
        });
        Some(Rule {
            backends: backends.collect(),
            source: shared.source(&rule.source),
            path,
            regex,
            conditions: conditions.into(),
            header_names: if rule.source.kind == "Ingress" { HeaderNames::Plain } else { HeaderNames::Any },
            steps: steps(&rule.filters, &mut shared.pools),
            turns: Sequence::default(),
            timeouts: rule.timeouts,
            affinity: rule.affinity.clone().map(Box::new),
        })
    }

    /// Whether all but the path matches.
    pub fn has_conditions_of(&self, request: &Parts) -> bool {
        self.conditions.iter().all(|condition| match condition {
            Condition::Method(method) => request.method == *method,
            Condition::Header(name, text) => request.headers.get_all(name).iter().any(|value| text.matches(value.as_bytes())),
            Condition::Query(name, text) => {
                let mut parameters = url::form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
                parameters.find(|(key, _)| key == name).is_some_and(|(_, value)| text.matches(value.as_bytes()))
            }
        })
    }

    /// By weight. `None` if there is none, or all have the weight zero.
    pub fn choose_backend(&self) -> Option<&Backend> {
        let mut rest = self.turns.next_below(self.backends.iter().map(|backend| backend.weight).sum());
        self.backends.iter().find(|backend| rest.checked_sub(backend.weight).map(|after| rest = after).is_none())
    }
}

impl Text {
    fn new(text: &TextMatch) -> Option<Text> {
        match text {
            TextMatch::Exact(text) => Some(Text::Exact(text.clone())),
            TextMatch::Regex(pattern) => table::regex(pattern).ok().map(Text::Regex),
        }
    }

    fn matches(&self, value: &[u8]) -> bool {
        match self {
            Text::Exact(text) => text.as_bytes() == value,
            Text::Regex(regex) => regex.is_match(value),
        }
    }
}

fn status(code: u16) -> StatusCode {
    StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

fn steps(filters: &[Filter], pools: &mut Pools) -> Box<[Step]> {
    filters.iter().map(|filter| step(filter, pools).unwrap_or(Step::Refuse(StatusCode::INTERNAL_SERVER_ERROR))).collect()
}

fn step(filter: &Filter, pools: &mut Pools) -> Option<Step> {
    let ranges = |texts: &[String]| texts.iter().map(|text| text.parse().ok()).collect::<Option<Vec<IpCidr>>>();
    Some(match filter {
        Filter::Refuse(code) => Step::Refuse(status(*code)),
        Filter::HttpsRedirect(hosts) => Step::HttpsRedirect(hosts.clone()),
        Filter::AllowSources(texts) => Step::AllowSources(ranges(texts)?),
        Filter::DenySources(texts) => Step::DenySources(ranges(texts)?),
        Filter::RateLimit(limit) => Step::RateLimit { limit: limit.clone(), exempt: ranges(&limit.exempt)? },
        Filter::Cors(cors) => Step::Cors(Box::new(cors.clone())),
        Filter::BasicAuth(auth) => Step::BasicAuth(Box::new(BasicAuth::new(auth))),
        Filter::BodyLimit(bytes) => Step::BodyLimit(*bytes),
        Filter::RequestHeaders(changes) => Step::RequestHeaders(HeaderChanges::new(changes)?),
        Filter::ResponseHeaders(changes) => Step::ResponseHeaders(HeaderChanges::new(changes)?),
        Filter::Redirect(redirect) => Step::Redirect(Box::new(redirect.clone())),
        Filter::Rewrite { hostname, path } => {
            Step::Rewrite { host: hostname.as_ref().map(HeaderValue::try_from).transpose().ok()?, path: path.clone() }
        }
        Filter::Mirror { to, share, of } => {
            Step::Mirror { to: pools.get(to), share: (*share).into(), of: (*of).into(), turns: Sequence::default() }
        }
    })
}
