//! One rule, with its expressions compiled and its backends' pools.

use std::sync::Arc;

use http::{HeaderName, HeaderValue, Method, StatusCode, request::Parts};
use trireme_gateway_rules::{
    patterns::PathRegex,
    table::{self, Affinity, BackendTarget, Filter, PathMatch, Source, Timeouts},
};

use super::{
    compiled_filters::{CompiledFilter, Compiler, Text, status},
    sources::{Metrics, SourceState},
};
use crate::{
    filters::{forwarded::HeaderNames, templates::Template},
    interned::Interned,
    path,
    sequence::Sequence,
    upstream::{Pool, Pools},
};

pub struct Rule {
    pub source: Arc<SourceState>,
    /// With the key of its path.
    pub path: PathMatch,
    pub regex: Option<Box<PathRegex>>,
    conditions: Box<[Condition]>,
    pub filters: Box<[CompiledFilter]>,
    /// See [`Filter::may_protect`].
    pub may_protect: bool,
    /// See [`Compiler::needs_headers`].
    pub needs_headers: bool,
    pub has_error_pages: bool,
    pub is_ingress: bool,
    pub backends: Box<[Backend]>,
    sequence: Sequence,
    pub handling: Arc<Handling>,
    pub affinity: Option<Box<Affinity>>,
    pub variables: Box<[(String, String)]>,
}

/// The settings that most rules have in common.
pub struct Handling {
    pub settings: table::Handling,
    pub timeouts: Timeouts,
    pub hsts: Option<HeaderValue>,
}

enum Condition {
    Method(Method),
    Header(HeaderName, Text),
    Query(String, Text),
}

pub struct Backend {
    pub weight: u64,
    pub pool: Result<Arc<Pool>, StatusCode>,
    pub filters: Box<[CompiledFilter]>,
    pub balance: Balance,
    pub is_canary: bool,
    pub ignores_affinity: bool,
}

pub enum Balance {
    RoundRobin,
    LeastLatency,
    Hash { key: Template, subset: u32 },
}

/// What rules share.
#[derive(Default)]
pub struct Shared {
    pub pools: Pools,
    pub metrics: Arc<Metrics>,
    pub sources: Interned<Source, SourceState>,
    pub handlings: Interned<(Arc<table::Handling>, Timeouts), Handling>,
}

impl Shared {
    pub fn source(&mut self, source: &Source) -> Arc<SourceState> {
        self.sources.get(source, || SourceState::new(source.clone(), self.metrics.clone()))
    }

    fn handling(&mut self, rule: &table::Rule) -> Arc<Handling> {
        self.handlings.get(&(rule.handling.clone(), rule.timeouts), || Handling {
            settings: (*rule.handling).clone(),
            timeouts: rule.timeouts,
            hsts: rule.handling.hsts.as_ref().and_then(|value| HeaderValue::try_from(value).ok()),
        })
    }
}

impl Rule {
    /// `None` if it cannot be matched.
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
            PathMatch::Regex(pattern) => (matches.path.clone(), Some(Box::new(PathRegex::new(pattern).ok()?))),
        };
        let mut compiler = Compiler { pools: &mut shared.pools, needs_headers: false };
        Some(Rule {
            backends: rule.backends.iter().map(|backend| Backend::new(backend, &mut compiler)).collect(),
            filters: compiler.filters(&rule.filters),
            needs_headers: compiler.needs_headers,
            may_protect: rule.all_filters().any(Filter::may_protect),
            has_error_pages: rule.filters.iter().any(|filter| matches!(filter, Filter::ErrorPages(_))),
            is_ingress: rule.source.kind.starts_with("Ingress"),
            source: shared.source(&rule.source),
            path,
            regex,
            conditions: conditions.into(),
            variables: rule.variables.clone(),
            sequence: Sequence::default(),
            handling: shared.handling(rule),
            affinity: rule.affinity.clone().map(Box::new),
        })
    }

    /// Whether the path that has led to this rule really matches it.
    pub fn is_sure_of(&self, path_key: &str) -> bool {
        match self.regex.as_deref() {
            Some(regex @ PathRegex::Backtracking(_)) => path::is_match(regex, path_key).is_ok(),
            _ => true,
        }
    }

    pub fn header_names(&self) -> HeaderNames {
        if self.is_ingress && !self.handling.settings.allows_underscores { HeaderNames::Plain } else { HeaderNames::Any }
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
        let point = self.sequence.next_below(self.backends.iter().map(|backend| backend.weight).sum());
        let chosen = self.backend_at(point)?;
        if chosen.is_canary && chosen.has_no_endpoint() { self.backends.first() } else { Some(chosen) }
    }

    /// Each backend has a range of points that is as long as its weight.
    fn backend_at(&self, mut point: u64) -> Option<&Backend> {
        for backend in &self.backends {
            if point < backend.weight {
                return Some(backend);
            }
            point -= backend.weight;
        }
        None
    }
}

impl Backend {
    fn new(backend: &table::Backend, compiler: &mut Compiler<'_>) -> Backend {
        let balance = match &backend.balance {
            table::Balance::RoundRobin => None,
            table::Balance::LeastLatency => Some(Balance::LeastLatency),
            table::Balance::Hash { key, subset } => compiler.template(key).map(|key| Balance::Hash { key, subset: *subset }),
        };
        Backend {
            weight: backend.weight.into(),
            pool: match &backend.target {
                BackendTarget::Upstream(upstream) => Ok(compiler.pools.get(upstream)),
                BackendTarget::Invalid(code) => Err(status(*code)),
            },
            filters: compiler.filters(&backend.filters),
            balance: balance.unwrap_or(Balance::RoundRobin),
            is_canary: backend.is_canary,
            ignores_affinity: backend.ignores_affinity,
        }
    }

    pub fn has_no_endpoint(&self) -> bool {
        !self.pool.as_ref().is_ok_and(|pool| !pool.is_empty())
    }
}
