//! The annotations that say who may use an Ingress.

use std::collections::BTreeMap;

use http::HeaderValue;

use super::{auth_request, hosts::Hosts, scope::Scope};
use crate::{
    annotations::{Annotations, items},
    error::ReferenceError,
    table::{BasicAuth, Cors, Filter, RateLimit},
};

/// How the hashes of `htpasswd` start that the gateway can check.
const HASH_PREFIXES: [&str; 10] = ["$apr1$", "$1$", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "{SHA}", "{SSHA}", "{PLAIN}"];
/// The defaults of ingress-nginx.
const CORS_METHODS: &str = "GET,PUT,POST,DELETE,PATCH,OPTIONS";
const CORS_HEADERS: &str =
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization";
const CORS_MAX_AGE_SECONDS: u32 = 1_728_000;
const BURST_FACTOR: u32 = 5;

#[derive(Default, PartialEq, Eq)]
pub struct Access {
    rate_limit: Option<RateLimit>,
    /// The lists of denied and of allowed sources.
    pub sources: Vec<Filter>,
    pub authentication: Vec<Filter>,
    /// One of them is enough.
    is_any_enough: bool,
}

impl Access {
    pub fn read(annotations: &mut Annotations<'_>, scope: Scope<'_>, hosts: &Hosts<'_>) -> Access {
        if annotations.peek("allowlist-source-range").is_some() {
            annotations.forget_defaults(|name| name == "whitelist-source-range");
        }
        let mut sources = Vec::new();
        sources.extend(annotations.ranges("denylist-source-range").map(Filter::DenySources));
        for name in ["allowlist-source-range", "whitelist-source-range"] {
            sources.extend(annotations.ranges(name).map(Filter::AllowSources));
        }
        let mut authentication = Vec::new();
        authentication.extend(basic_auth(annotations, scope).map(Filter::BasicAuth));
        authentication.extend(auth_request::read(annotations, scope, hosts).map(|auth| Filter::AuthRequest(Box::new(auth))));
        Access {
            rate_limit: rate_limit(annotations, scope),
            sources,
            authentication,
            is_any_enough: annotations.one_of("satisfy", &["all", "any"]) == Some("any"),
        }
    }

    pub fn restricts(&self) -> bool {
        !self.sources.is_empty() || !self.authentication.is_empty()
    }

    pub fn limits_rate(&self) -> bool {
        self.rate_limit.is_some()
    }

    /// In the order in which they act.
    pub fn filters(&self) -> Vec<Filter> {
        if !self.is_any_enough || self.authentication.is_empty() {
            return [self.filters_without_authentication(), self.authentication.clone()].concat();
        }
        // In nginx, a client that no list names has neither passed nor failed.
        let can_admit = self.sources.iter().any(|filter| matches!(filter, Filter::AllowSources(_)));
        let mut alternatives = Vec::new();
        if can_admit {
            alternatives.push(self.sources.clone());
        }
        alternatives.extend(self.authentication.iter().map(|filter| vec![filter.clone()]));
        self.rate_limit.iter().cloned().map(Filter::RateLimit).chain([Filter::AnyOf(alternatives)]).collect()
    }

    pub fn filters_without_authentication(&self) -> Vec<Filter> {
        self.rate_limit.iter().cloned().map(Filter::RateLimit).chain(self.sources.iter().cloned()).collect()
    }
}

fn rate_limit(annotations: &mut Annotations<'_>, scope: Scope<'_>) -> Option<RateLimit> {
    let exempt = ["limit-whitelist", "limit-allowlist"].map(|name| annotations.ranges(name).unwrap_or_default());
    let limit = RateLimit {
        per_second: annotations.number("limit-rps").unwrap_or_default(),
        per_minute: annotations.number("limit-rpm").unwrap_or_default(),
        concurrent: annotations.number("limit-connections").unwrap_or_default(),
        burst_factor: annotations.number("limit-burst-multiplier").filter(|factor| *factor > 0).unwrap_or(BURST_FACTOR),
        exempt: exempt.concat(),
        codes: scope.settings.limit_codes,
    };
    (limit.per_second > 0 || limit.per_minute > 0 || limit.concurrent > 0).then_some(limit)
}

pub fn cors(annotations: &mut Annotations<'_>) -> Option<Cors> {
    if !annotations.is_on("enable-cors") {
        return None;
    }

    let methods = header_names_or(annotations, "cors-allow-methods", CORS_METHODS);
    let headers = header_names_or(annotations, "cors-allow-headers", CORS_HEADERS);
    let exposed_headers = header_names_or(annotations, "cors-expose-headers", "");
    // A mistake in the list must neither let every site in nor keep the other sites out.
    let (origins, invalid): (Vec<&str>, Vec<&str>) =
        items(annotations.text("cors-allow-origin").unwrap_or("*")).partition(|origin| is_origin(origin));
    if let Some(invalid) = invalid.first() {
        annotations.invalid("cors-allow-origin", format!("{invalid:?} is not an origin such as https://example.com"));
    }
    Some(Cors {
        // With `*`, ingress-nginx responds in a way that browsers refuse for requests with credentials.
        allows_credentials: annotations.flag("cors-allow-credentials").unwrap_or(true) && !origins.contains(&"*"),
        origins: origins.into_iter().map(str::to_lowercase).collect(),
        methods,
        headers,
        exposed_headers,
        max_age_seconds: annotations.number("cors-max-age").unwrap_or(CORS_MAX_AGE_SECONDS),
        is_like_nginx: true,
    })
}

fn header_names_or(annotations: &mut Annotations<'_>, name: &str, default: &str) -> Vec<String> {
    annotations.header_names(name).unwrap_or_else(|| default.split_terminator(',').map(str::to_owned).collect())
}

fn parse_realm(text: &str) -> Option<&str> {
    let realm = text.trim_matches('"');
    let is_quotable = HeaderValue::try_from(realm).is_ok() && !realm.contains(['"', '\\']);
    is_quotable.then_some(realm)
}

fn is_origin(text: &str) -> bool {
    matches!(text, "*" | "null") || text.split_once("://").is_some_and(|(_, host)| !host.is_empty() && !host.contains(['/', ' ']))
}

fn basic_auth(annotations: &mut Annotations<'_>, scope: Scope<'_>) -> Option<BasicAuth> {
    let expected = "\"basic\"; digest authentication depends on MD5 and on state that the nodes do not share";
    annotations.read("auth-type", expected, |text| (text == "basic").then_some(()))?;
    let realm = annotations.read("auth-realm", "one line without quotes", parse_realm);
    let is_map = annotations.one_of("auth-secret-type", &["auth-file", "auth-map"]) == Some("auth-map");
    let Some(secret) = annotations.text("auth-secret") else {
        annotations.invalid("auth-secret", "it must name a Secret");
        return None;
    };
    match users(secret, is_map, scope) {
        Ok(users) => Some(BasicAuth { realm: realm.unwrap_or_default().to_owned(), users }),
        Err(why) => {
            annotations.invalid("auth-secret", why);
            None
        }
    }
}

fn users(secret: &str, is_map: bool, scope: Scope<'_>) -> Result<BTreeMap<String, String>, ReferenceError> {
    let key = scope.key(secret)?;
    let texts = scope.inputs.secrets.existing(&key)?.texts();
    let mut users = BTreeMap::new();
    if is_map {
        users.extend(texts.iter().map(|(user, hash)| (user.clone(), hash.trim().to_owned())));
    } else {
        let file = texts.get("auth").ok_or_else(|| ReferenceError::NoPasswordFile(key.clone()))?;
        for line in file.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let mut fields = line.split(':').map(str::to_owned);
            users.entry(fields.next().unwrap_or_default()).or_insert(fields.next().unwrap_or_default());
        }
    }
    if users.values().any(|hash| !HASH_PREFIXES.iter().any(|prefix| hash.starts_with(prefix))) {
        return Err(ReferenceError::UnsupportedPasswordHash(key));
    }
    Ok(users)
}
