//! Reads the annotations of ingress-nginx, and notes those that nothing has read.

use std::{collections::BTreeMap, str::FromStr};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

const PREFIX: &str = "nginx.ingress.kubernetes.io/";
/// Other controllers. Their Ingresses come here too if they have no class.
const OTHER_PREFIXES: [&str; 9] = [
    "ingress.kubernetes.io/",
    "traefik.ingress.kubernetes.io/",
    "alb.ingress.kubernetes.io/",
    "haproxy.org/",
    "haproxy-ingress.github.io/",
    "nginx.org/",
    "nginx.com/",
    "appprotect.f5.com/",
    "konghq.com/",
];
/// An annotation with one of these words in its name restricts access, or can do that.
const RESTRICTING: [&str; 23] = [
    "auth",
    "snippet",
    "modsecurity",
    "owasp",
    "proxy-ssl",
    "ssl-passthrough",
    "limit-r",
    "rate-limit",
    "source-range",
    "allow-list",
    "deny-list",
    "whitelist",
    "inbound-cidrs",
    "middlewares",
    "plugins",
    "tls.options",
    "jwt",
    "appprotect",
    "policies",
    "blacklist",
    "waf",
    "security-groups",
    "scheme",
];

pub struct Annotations<'a> {
    unread: BTreeMap<&'a str, &'a str>,
    pub problems: Vec<Problem>,
}

#[derive(Debug)]
pub struct Problem {
    pub reason: &'static str,
    pub message: String,
    /// The Ingress must not let anybody through.
    pub closes: bool,
}

impl<'a> Annotations<'a> {
    pub fn of(metadata: &'a ObjectMeta) -> Self {
        let all = metadata.annotations.iter().flatten().map(|(key, value)| (key.as_str(), value.trim()));
        let is_for_controller =
            |key: &str| key.starts_with(PREFIX) || OTHER_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
        Annotations { unread: all.filter(|(key, _)| is_for_controller(key)).collect(), problems: Vec::new() }
    }

    pub fn has(&self, name: &str) -> bool {
        self.unread.contains_key(format!("{PREFIX}{name}").as_str())
    }

    /// Whether one of them restricts access for nginx's whole `server`.
    pub fn protects_hosts(&self) -> bool {
        let is_for_server = |key: &str| key.contains("/server-snippet") || key.ends_with("/auth-tls-secret");
        self.unread.iter().any(|(key, value)| is_for_server(key) && is_switched_on(value))
    }

    pub fn text(&mut self, name: &str) -> Option<&'a str> {
        self.unread.remove(format!("{PREFIX}{name}").as_str())
    }

    /// An invalid value counts as a missing one, and is noted. `expected` describes valid ones.
    pub fn read<T>(&mut self, name: &str, expected: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        let text = self.text(name)?;
        let parsed = parse(text);
        if parsed.is_none() {
            self.invalid(name, &format!("{text:?} is not {expected}"));
        }
        parsed
    }

    /// The spellings are those of Go's `strconv.ParseBool`.
    pub fn flag(&mut self, name: &str) -> Option<bool> {
        self.read(name, "true or false", |text| match text.to_lowercase().as_str() {
            "true" | "t" | "1" => Some(true),
            "false" | "f" | "0" => Some(false),
            _ => None,
        })
    }

    pub fn number<T: FromStr>(&mut self, name: &str) -> Option<T> {
        self.read(name, "a whole number", |text| text.parse().ok())
    }

    /// Items that are separated by commas.
    pub fn list(&mut self, name: &str, expected: &str, parse: fn(&str) -> Option<String>) -> Option<Vec<String>> {
        self.read(name, expected, |text| text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(parse).collect())
    }

    pub fn invalid(&mut self, name: &str, why: &str) {
        let closes = is_restricting(name) || name.starts_with("limit-") || matches!(name, "rewrite-target" | "backend-protocol");
        self.note("InvalidAnnotation", format!("The annotation {PREFIX}{name} is invalid: {why}"), closes);
    }

    /// Notes the annotations that nothing has read.
    pub fn finish(mut self) -> Vec<Problem> {
        for (key, value) in std::mem::take(&mut self.unread) {
            let closes = is_restricting(key) && is_switched_on(value);
            self.note("UnsupportedAnnotation", format!("The gateway does not support the annotation {key} here"), closes);
        }
        self.problems
    }

    fn note(&mut self, reason: &'static str, mut message: String, closes: bool) {
        message += if closes { ". The routes of this Ingress return 503 until that is corrected" } else { ". It has no effect" };
        self.problems.push(Problem { reason, message, closes });
    }
}

fn is_switched_on(value: &str) -> bool {
    !matches!(value, "" | "false" | "off" | "internet-facing")
}

fn is_restricting(key: &str) -> bool {
    RESTRICTING.iter().any(|word| key.contains(word)) && !key.contains("/limit-rate")
}
