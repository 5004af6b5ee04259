//! The annotations that say who may use an Ingress.

use std::{collections::BTreeMap, net::IpAddr};

use http::{HeaderName, HeaderValue};
use trireme_controlloop::ObjectKey;
use trireme_primitives::ip_cidr::IpCidr;

use super::annotations::Annotations;
use crate::{
    inputs::Inputs,
    table::{BasicAuth, Cors, Filter, RateLimit},
};

const RANGES: &str = "a list of IP addresses or CIDRs";
/// How the hashes of `htpasswd` start that the gateway can check.
const HASH_PREFIXES: [&str; 7] = ["$apr1$", "$1$", "$2a$", "$2b$", "$2y$", "{SHA}", "{PLAIN}"];
/// The defaults of ingress-nginx.
const CORS_METHODS: &str = "GET,PUT,POST,DELETE,PATCH,OPTIONS";
const CORS_HEADERS: &str =
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization";
const CORS_MAX_AGE_SECONDS: u32 = 1_728_000;
const BURST_FACTOR: u32 = 5;

/// In the order in which they act. A browser sends no password with its preflight, so CORS comes before that.
pub fn filters(annotations: &mut Annotations<'_>, namespace: &str, inputs: &Inputs) -> Vec<Filter> {
    let mut filters = Vec::new();
    filters.extend(annotations.list("denylist-source-range", RANGES, range).map(Filter::DenySources));
    for name in ["allowlist-source-range", "whitelist-source-range"] {
        filters.extend(annotations.list(name, RANGES, range).filter(|ranges| !ranges.is_empty()).map(Filter::AllowSources));
    }
    filters.extend(rate_limit(annotations).map(Filter::RateLimit));
    filters.extend(cors(annotations).map(Filter::Cors));
    filters.extend(basic_auth(annotations, namespace, inputs).map(Filter::BasicAuth));
    filters
}

fn range(text: &str) -> Option<String> {
    text.parse::<IpAddr>().map(IpCidr::single).ok().or_else(|| text.parse().ok()).map(|range| range.to_string())
}

fn rate_limit(annotations: &mut Annotations<'_>) -> Option<RateLimit> {
    let exempt = ["limit-whitelist", "limit-allowlist"].map(|name| annotations.list(name, RANGES, range).unwrap_or_default());
    let limit = RateLimit {
        per_second: annotations.number("limit-rps").unwrap_or_default(),
        per_minute: annotations.number("limit-rpm").unwrap_or_default(),
        concurrent: annotations.number("limit-connections").unwrap_or_default(),
        burst_factor: annotations.number("limit-burst-multiplier").filter(|factor| *factor > 0).unwrap_or(BURST_FACTOR),
        exempt: exempt.concat(),
    };
    (limit.per_second > 0 || limit.per_minute > 0 || limit.concurrent > 0).then_some(limit)
}

fn cors(annotations: &mut Annotations<'_>) -> Option<Cors> {
    let origin = |text: &str| {
        let has_scheme = text.split_once("://").is_some_and(|(_, host)| !host.is_empty() && !host.contains(['/', ' ']));
        (text == "*" || has_scheme).then(|| text.to_lowercase())
    };
    let mut names = |name: &str, default: &str| {
        let listed = annotations.list(name, "a list of names", |text| HeaderName::try_from(text).ok().map(|_| text.to_owned()));
        listed.unwrap_or_else(|| default.split_terminator(',').map(str::to_owned).collect())
    };
    let methods = names("cors-allow-methods", CORS_METHODS);
    let headers = names("cors-allow-headers", CORS_HEADERS);
    let exposed_headers = names("cors-expose-headers", "");
    let problems = annotations.problems.len();
    let origins = annotations.list("cors-allow-origin", "a list of origins such as https://example.com", origin);
    // A mistake in the list must not let every site in.
    let origins =
        origins.unwrap_or_else(|| if annotations.problems.len() > problems { Vec::new() } else { vec!["*".to_owned()] });
    // With `*`, ingress-nginx answers in a way that browsers refuse for requests with credentials.
    let allows_credentials =
        annotations.flag("cors-allow-credentials").unwrap_or(true) && !origins.iter().any(|origin| origin == "*");
    let max_age_seconds = annotations.number("cors-max-age").unwrap_or(CORS_MAX_AGE_SECONDS);
    annotations.flag("enable-cors")?.then_some(Cors {
        origins,
        methods,
        headers,
        exposed_headers,
        allows_credentials,
        max_age_seconds,
    })
}

fn basic_auth(annotations: &mut Annotations<'_>, namespace: &str, inputs: &Inputs) -> Option<BasicAuth> {
    annotations.read("auth-type", "\"basic\"", |text| (text == "basic").then_some(()))?;
    let is_quotable = |text: &&str| HeaderValue::try_from(*text).is_ok() && !text.contains(['"', '\\']);
    let realm =
        annotations.read("auth-realm", "one line without quotes", |text| Some(text).filter(is_quotable)).unwrap_or_default();
    let is_map = annotations.read("auth-secret-type", "auth-file or auth-map", |text| match text {
        "auth-file" => Some(false),
        "auth-map" => Some(true),
        _ => None,
    });
    let secret = annotations.text("auth-secret").unwrap_or_default();
    match users(secret, is_map.unwrap_or_default(), namespace, inputs) {
        Ok(users) => Some(BasicAuth { realm: realm.to_owned(), users }),
        Err(why) => {
            annotations.invalid("auth-secret", &why);
            None
        }
    }
}

fn users(secret: &str, is_map: bool, namespace: &str, inputs: &Inputs) -> Result<BTreeMap<String, String>, String> {
    let (secrets_namespace, name) = secret.split_once('/').unwrap_or((namespace, secret));
    if name.is_empty() || secrets_namespace != namespace {
        return Err("it must name a Secret in the namespace of the Ingress".to_owned());
    }
    let key = ObjectKey::new(namespace, name);
    let texts = inputs.secrets.get(&key).ok_or_else(|| format!("the Secret {key} does not exist"))?.texts();
    let mut users = BTreeMap::new();
    if is_map {
        users.extend(texts.iter().map(|(user, hash)| (user.clone(), hash.trim().to_owned())));
    } else {
        let file = texts.get("auth").ok_or_else(|| format!("the Secret {key} has no key \"auth\""))?;
        for line in file.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let mut fields = line.split(':').map(str::to_owned);
            users.entry(fields.next().unwrap_or_default()).or_insert(fields.next().unwrap_or_default());
        }
    }
    // The message names no user: events are no place for parts of a Secret.
    if users.values().any(|hash| !HASH_PREFIXES.iter().any(|prefix| hash.starts_with(prefix))) {
        return Err(format!("the Secret {key} has a password that is not hashed with `htpasswd -B`, `-m` or `-s`"));
    }
    Ok(users)
}
