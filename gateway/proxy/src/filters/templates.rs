//! Fills in the variables of a template. What a client has sent stays text: it cannot add a header or a segment of a path.

use std::borrow::Cow;

use http::{HeaderMap, HeaderName, HeaderValue, Method, Version};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use trireme_gateway_rules::{
    patterns::PathRegex,
    table::Source,
    variables::{self, TemplatePart, Variable},
};
use trireme_primitives::clock::Clock;

use super::{
    basic_auth::credentials,
    forwarded::{FORWARDED_FOR, Forwarded},
    headers::{HeaderChanges, items},
};
use crate::{
    path::{Path, RESERVED},
    tls::ClientCertificate,
};

/// What no URL may contain.
const UNSAFE: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`').add(b'#');
/// Plain characters in a path that have a meaning in a query.
const QUERY_SYNTAX: &AsciiSet = &CONTROLS.add(b'&').add(b'=').add(b';').add(b'+');

/// A request as it has arrived, and what it has matched.
pub struct Facts<'a> {
    pub method: &'a Method,
    pub version: Version,
    pub host: &'a HeaderValue,
    pub hostname: &'a str,
    pub path: &'a Path<'a>,
    pub query: Option<&'a str>,
    /// Empty unless a template of the rule needs them.
    pub headers: &'a HeaderMap,
    pub request_id: Option<&'a HeaderValue>,
    pub forwarded: &'a Forwarded,
    pub has_tls: bool,
    pub certificate: Option<&'a ClientCertificate>,
    pub listener_port: u16,
    pub source: &'a Source,
    pub prefix: &'a str,
    pub regex: Option<&'a PathRegex>,
    pub variables: &'a [(String, String)],
    pub clock: &'a dyn Clock,
}

impl Facts<'_> {
    pub fn client_host(&self) -> &HeaderValue {
        self.forwarded.host.as_ref().unwrap_or(self.host)
    }

    /// The path has no `.` and `..`, so it cannot lead above a part of a template that precedes it.
    pub fn path_and_query(&self) -> String {
        self.query.map_or_else(|| self.path.sent.to_string(), |query| format!("{}?{query}", self.path.sent))
    }

    fn value(&self, variable: &Variable) -> Cow<'_, [u8]> {
        let text = match variable {
            Variable::Hostname => self.hostname,
            Variable::ClientHost => return self.client_host().as_bytes().into(),
            Variable::Scheme => {
                if self.has_tls {
                    "https"
                } else {
                    "http"
                }
            }
            Variable::ClientScheme => self.forwarded.scheme(),
            Variable::ClientPort => return self.forwarded.port.as_bytes().into(),
            Variable::ClientPortSuffix => match self.forwarded.port.as_bytes() {
                b"80" | b"443" => "",
                port => return [b":", port].concat().into(),
            },
            Variable::OfEntry(name) => self.variables.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value),
            Variable::ClientAddress => return self.forwarded.client.as_bytes().into(),
            Variable::ForwardedFor => {
                let list: Vec<&str> =
                    items(self.headers, &FORWARDED_FOR, ',').chain(self.forwarded.client.to_str().ok()).collect();
                return list.join(", ").into_bytes().into();
            }
            Variable::Method => self.method.as_str(),
            Variable::Protocol => return format!("{:?}", self.version).into_bytes().into(),
            Variable::Path => &self.path.key,
            Variable::Query => self.query.unwrap_or_default(),
            Variable::QueryMark => self.query.filter(|query| !query.is_empty()).map_or("", |_| "?"),
            Variable::PathAndQuery => return self.path_and_query().into_bytes().into(),
            Variable::EscapedPathAndQuery => {
                return percent_encode(self.path_and_query().as_bytes(), RESERVED).to_string().into_bytes().into();
            }
            Variable::User => {
                let credentials = credentials(self.headers).unwrap_or_default();
                return credentials.into_iter().take_while(|byte| *byte != b':').collect::<Vec<u8>>().into();
            }
            Variable::RequestId => return self.request_id.map_or(&[][..], HeaderValue::as_bytes).into(),
            Variable::Time => {
                let milliseconds = self.clock.now().as_millisecond();
                return format!("{}.{:03}", milliseconds / 1000, milliseconds % 1000).into_bytes().into();
            }
            Variable::Namespace => &self.source.namespace,
            Variable::IngressName => &self.source.name,
            Variable::CertificateSubject => self.certificate.map_or("", |certificate| &certificate.subject),
            Variable::CertificateIssuer => self.certificate.map_or("", |certificate| &certificate.issuer),
            Variable::EscapedCertificate => self.certificate.map_or("", |certificate| &certificate.escaped),
            Variable::CertificateVerdict => {
                return self.certificate.map(ClientCertificate::verdict_text).unwrap_or_default().into_bytes().into();
            }
            Variable::Header(name) if name == "host" => return self.host.as_bytes().into(),
            Variable::Header(name) => {
                let lines: Vec<&[u8]> = self.headers.get_all(name).iter().map(HeaderValue::as_bytes).collect();
                return lines.join(if name == "cookie" { &b"; "[..] } else { &b", "[..] }).into();
            }
            Variable::Cookie(name) => named(items(self.headers, &http::header::COOKIE, ';'), name),
            Variable::Parameter(name) => named(self.query.unwrap_or_default().split('&'), name),
        };
        text.as_bytes().into()
    }
}

/// The first value with this name in any case, as in nginx.
fn named<'a>(pairs: impl Iterator<Item = &'a str>, name: &str) -> &'a str {
    let mut pairs = pairs.filter_map(|pair| pair.split_once('='));
    pairs.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
}

pub struct Template(Box<[TemplatePart]>);

impl Template {
    pub fn new(text: &str) -> Option<Template> {
        variables::parse(text).ok().map(|parts| Template(parts.into()))
    }

    fn has(&self, is_meant: impl Fn(&Variable) -> bool) -> bool {
        self.0.iter().any(|part| matches!(part, TemplatePart::Variable(variable) if is_meant(variable)))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn needs_headers(&self) -> bool {
        self.has(|it| matches!(it, Variable::Header(_) | Variable::Cookie(_) | Variable::User | Variable::ForwardedFor))
    }

    pub fn has_query(&self) -> bool {
        self.has(|variable| matches!(variable, Variable::Query | Variable::PathAndQuery))
    }

    fn groups(&self, facts: &Facts<'_>) -> Vec<String> {
        let has_group = self.0.iter().any(|part| matches!(part, TemplatePart::Group(_)));
        match facts.regex {
            Some(regex) if has_group => facts.path.groups(regex),
            _ => Vec::new(),
        }
    }

    pub fn bytes(&self, facts: &Facts<'_>) -> Vec<u8> {
        let groups = self.groups(facts);
        let mut bytes = Vec::new();
        for part in &self.0 {
            match part {
                TemplatePart::Text(text) => bytes.extend(text.as_bytes()),
                TemplatePart::Group(number) => bytes.extend(groups.get(*number).map_or(&[][..], String::as_bytes)),
                TemplatePart::Variable(variable) => bytes.extend(facts.value(variable).iter()),
            }
        }
        bytes
    }

    /// `None` if it is empty, or has a control character, as the name of a user can.
    pub fn header_value(&self, facts: &Facts<'_>) -> Option<HeaderValue> {
        HeaderValue::try_from(self.bytes(facts)).ok().filter(|value| !value.is_empty())
    }

    /// What the client has encoded stays encoded, and a part of the path cannot add a parameter to the query.
    pub fn url(&self, facts: &Facts<'_>) -> String {
        let groups = self.groups(facts);
        let mut url = String::new();
        for part in &self.0 {
            let is_in_query = url.contains('?');
            match part {
                TemplatePart::Text(text) => url += text,
                TemplatePart::Group(number) => {
                    let group = groups.get(*number).map_or(&[][..], String::as_bytes);
                    url.extend(percent_encode(group, if is_in_query { QUERY_SYNTAX } else { CONTROLS }));
                }
                TemplatePart::Variable(variable) => {
                    let is_free_text = matches!(variable, Variable::Cookie(_) | Variable::User | Variable::CertificateSubject)
                        || matches!(variable, Variable::Header(name) if name != "host" && is_in_query);
                    let escaped = match variable {
                        Variable::Path if is_in_query => QUERY_SYNTAX,
                        _ if is_free_text => RESERVED,
                        _ => UNSAFE,
                    };
                    url.extend(percent_encode(&facts.value(variable), escaped));
                }
            }
        }
        url
    }
}

/// Headers whose values are templates.
pub struct HeaderTemplates(pub Vec<(HeaderName, Template)>);

impl HeaderTemplates {
    /// An empty value removes its header. Of two with one name, the later counts.
    pub fn fill(&self, facts: &Facts<'_>) -> HeaderChanges {
        let mut changes = HeaderChanges::default();
        for (name, template) in &self.0 {
            changes.set.retain(|(earlier, _)| earlier != name);
            match template.header_value(facts) {
                Some(value) => changes.set.push((name.clone(), value)),
                None => changes.remove.push(name.clone()),
            }
        }
        changes
    }
}
