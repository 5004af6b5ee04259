//! Reads the annotations of ingress-nginx and the keys of its ConfigMap, and notes those that nothing has read.

use std::{collections::BTreeMap, fmt::Display, net::IpAddr, str::FromStr};

use http::{HeaderName, HeaderValue};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use trireme_primitives::ip_cidr::IpCidr;

use crate::{error::ValueError, inert, variables};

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
const RESTRICTING: [&str; 22] = [
    "auth",
    "snippet",
    "modsecurity",
    "owasp",
    "proxy-ssl",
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

const RESTRICTING_SETTINGS: [&str; 6] = ["http-snippet", "server-snippet", "location-snippet", "modsecurity", "owasp", "plugins"];
/// If the value of one of these is invalid, going on without it would send requests to the wrong place, or let too many in.
const ESSENTIAL: [&str; 8] = [
    "rewrite-target",
    "backend-protocol",
    "satisfy",
    "ssl-passthrough",
    "limit-",
    "block-",
    "proxy-real-ip-cidr",
    "use-proxy-protocol",
];

pub struct Annotations<'a> {
    /// By name. Only the annotations of other controllers keep their prefix.
    unread: BTreeMap<&'a str, &'a str>,
    /// What the class sets for the annotations that are missing.
    defaults: BTreeMap<&'a str, &'a str>,
    /// The names whose value has come from `defaults`.
    inherited: Vec<&'a str>,
    are_settings: bool,
    problems: Vec<Problem>,
}

#[derive(Debug)]
pub struct Problem {
    pub reason: &'static str,
    /// A sentence without its period.
    pub cause: String,
    /// The routes must not let anybody through.
    pub closes: bool,
    /// The value comes from the class.
    pub is_inherited: bool,
}

impl Problem {
    /// `routes` names those that it closes.
    pub fn message(&self, routes: &str) -> String {
        if self.closes {
            format!("{}. The routes of {routes} return 503 until that is corrected", self.cause)
        } else {
            format!("{}. It has no effect", self.cause)
        }
    }
}

impl<'a> Annotations<'a> {
    pub fn from_metadata(metadata: &'a ObjectMeta, defaults: BTreeMap<&'a str, &'a str>) -> Self {
        let mut unread = BTreeMap::new();
        for (key, value) in metadata.annotations.iter().flatten() {
            if let Some(name) = key.strip_prefix(PREFIX) {
                unread.insert(name, value.trim());
            } else if OTHER_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
                unread.insert(key.as_str(), value.trim());
            }
        }
        Annotations { unread, defaults, inherited: Vec::new(), are_settings: false, problems: Vec::new() }
    }

    pub fn of_settings(entries: &'a BTreeMap<String, String>) -> Self {
        let unread = entries.iter().map(|(key, value)| (key.as_str(), value.trim())).collect();
        Annotations { unread, defaults: BTreeMap::new(), inherited: Vec::new(), are_settings: true, problems: Vec::new() }
    }

    /// Its own value, which stays unread.
    pub fn peek(&self, name: &str) -> Option<&'a str> {
        self.unread.get(name).copied().filter(|value| !value.is_empty())
    }

    pub fn forget_defaults(&mut self, is_forgotten: impl Fn(&str) -> bool) {
        self.defaults.retain(|name, _| !is_forgotten(name));
    }

    /// Whether the value that was read comes from the class.
    fn is_from_class(&self, name: &str) -> bool {
        self.are_settings || self.inherited.contains(&name)
    }

    /// Whether a snippet may restrict access for nginx's whole `server`.
    pub fn has_server_snippet(&self) -> bool {
        self.unread.iter().any(|(name, value)| name.contains("server-snippet") && is_switched_on(value))
    }

    /// Charts leave annotations empty, which ingress-nginx treats as missing.
    pub fn text(&mut self, name: &str) -> Option<&'a str> {
        if let Some(own) = self.unread.remove(name).filter(|value| !value.is_empty()) {
            return Some(own);
        }
        let (name, default) = self.defaults.remove_entry(name)?;
        self.inherited.push(name);
        Some(default)
    }

    /// An invalid value counts as a missing one, and is noted.
    pub fn try_read<T, E: Display>(&mut self, name: &str, parse: impl FnOnce(&'a str) -> Result<T, E>) -> Option<T> {
        match parse(self.text(name)?) {
            Ok(value) => Some(value),
            Err(error) => {
                self.invalid(name, error);
                None
            }
        }
    }

    /// `expected` describes valid values.
    pub fn read<T>(&mut self, name: &str, expected: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        let text = self.text(name)?;
        let value = parse(text);
        if value.is_none() {
            let start = format!("{text:.100}");
            self.invalid(name, format!("{start:?} is not {expected}"));
        }
        value
    }

    /// Accepts the spellings of Go's `strconv.ParseBool` and of nginx.
    pub fn flag(&mut self, name: &str) -> Option<bool> {
        self.read(name, "true or false", |text| match text.to_lowercase().as_str() {
            "true" | "t" | "1" | "on" => Some(true),
            "false" | "f" | "0" | "off" => Some(false),
            _ => None,
        })
    }

    pub fn is_on(&mut self, name: &str) -> bool {
        self.flag(name).unwrap_or_default()
    }

    pub fn number<T: FromStr>(&mut self, name: &str) -> Option<T> {
        self.read(name, "a whole number", |text| text.parse().ok())
    }

    /// A status code from `lowest` to `highest`.
    pub fn code(&mut self, name: &str, lowest: u16, highest: u16) -> Option<u16> {
        let expected = format!("a code from {lowest} to {highest}");
        self.read(name, &expected, |text| text.parse().ok().filter(|code| (lowest..=highest).contains(code)))
    }

    /// Returns the choice as it is spelled in `choices`.
    pub fn one_of(&mut self, name: &str, choices: &[&'static str]) -> Option<&'static str> {
        let expected = format!("one of {}", choices.join(", "));
        self.read(name, &expected, |text| choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(text)))
    }

    /// nginx's notation, in bytes.
    pub fn size(&mut self, name: &str) -> Option<u64> {
        self.read(name, "a size such as 8m", |text| {
            let text = text.to_lowercase();
            let digits = text.trim_end_matches(char::is_alphabetic);
            let shift = ["", "k", "m", "g"].iter().position(|unit| *unit == &text[digits.len()..])? * 10;
            digits.parse::<u64>().ok()?.checked_mul(1 << shift)
        })
    }

    /// Items that are separated by commas.
    pub fn list<T>(&mut self, name: &str, expected: &str, parse: fn(&'a str) -> Option<T>) -> Option<Vec<T>> {
        self.read(name, expected, |text| items(text).map(parse).collect())
    }

    pub fn ranges(&mut self, name: &str) -> Option<Vec<String>> {
        self.list(name, "a list of IP addresses or CIDRs", parse_range).filter(|ranges| !ranges.is_empty())
    }

    /// The name of a header or a cookie.
    pub fn token(&mut self, name: &str) -> Option<&'a str> {
        self.read(name, "a name", |text| HeaderName::try_from(text).is_ok().then_some(text))
    }

    pub fn header_names(&mut self, name: &str) -> Option<Vec<String>> {
        self.list(name, "a list of names", |text| HeaderName::try_from(text).ok().map(|_| text.to_owned()))
    }

    pub fn template(&mut self, name: &str) -> Option<String> {
        self.try_read(name, template)
    }

    pub fn has_closing_problem(&self) -> bool {
        self.problems.iter().any(|problem| problem.closes)
    }

    pub fn invalid(&mut self, name: &str, why: impl Display) {
        let is_essential = ESSENTIAL.iter().any(|start| name.starts_with(start));
        let closes = (is_restricting(name) || is_essential) && !name.starts_with("limit-rate") && !name.ends_with("-code");
        let cause = format!("The {} is invalid: {why}", self.describe(name));
        self.note(name, "InvalidAnnotation", cause, closes);
    }

    /// Notes that a valid value is not used, which is harmless.
    pub fn unused(&mut self, name: &str, why: &str) {
        let cause = format!("The {} is not used: {why}", self.describe(name));
        self.note(name, "UnsupportedAnnotation", cause, false);
    }

    /// Notes the annotations that nothing has read.
    pub fn finish(&mut self) -> Vec<Problem> {
        for (name, value) in std::mem::take(&mut self.unread) {
            match inert::lookup(name, value) {
                _ if value.is_empty() => {}
                Some(inert::Inert::Satisfied) => {}
                Some(inert::Inert::Because(why)) => self.unused(name, why),
                None => {
                    let cause = format!("The gateway does not support the {}", self.describe(name));
                    self.note(name, "UnsupportedAnnotation", cause, self.may_restrict(name) && is_switched_on(value));
                }
            }
        }
        std::mem::take(&mut self.problems)
    }

    /// A setting closes all routes of its class, and many harmless ones have such a word, as `nginx-status-ipv4-whitelist` does.
    fn may_restrict(&self, name: &str) -> bool {
        if self.are_settings { RESTRICTING_SETTINGS.iter().any(|word| name.contains(word)) } else { is_restricting(name) }
    }

    fn describe(&self, name: &str) -> String {
        if self.is_from_class(name) {
            return format!("setting {name} of the class");
        }
        format!("annotation {}{name}", if name.contains('/') { "" } else { PREFIX })
    }

    fn note(&mut self, name: &str, reason: &'static str, cause: String, closes: bool) {
        self.problems.push(Problem { reason, cause, closes, is_inherited: self.inherited.contains(&name) });
    }
}

/// The items of a list with commas.
pub fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Checks a text with variables that becomes the value of a header or a part of a URL.
pub fn template(text: &str) -> Result<String, ValueError> {
    HeaderValue::try_from(text).map_err(|_| ValueError::ControlCharacter)?;
    variables::parse(text).map(|_| text.to_owned())
}

/// An IP address or a CIDR, written as a CIDR.
fn parse_range(text: &str) -> Option<String> {
    let range = match text.parse::<IpAddr>() {
        Ok(address) => IpCidr::single(address),
        Err(_) => text.parse().ok()?,
    };
    Some(range.to_string())
}

fn is_switched_on(value: &str) -> bool {
    !matches!(value, "" | "false" | "off" | "internet-facing")
}

fn is_restricting(name: &str) -> bool {
    let is_foreign_passthrough = name.contains('/') && name.ends_with("ssl-passthrough");
    is_foreign_passthrough || RESTRICTING.iter().any(|word| name.contains(word))
}
