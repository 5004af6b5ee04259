//! The new paths of rewrites, and the locations of redirects.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use regex::bytes::Regex;
use trireme_gateway_rules::table::{PathChange, Redirect};

use crate::path::{self, Path};

/// Plain characters in a path that have a meaning in a query.
const QUERY_SYNTAX: &AsciiSet = &CONTROLS.add(b'&').add(b'=').add(b';').add(b'+');

/// What a request has matched.
pub struct Matched<'a> {
    pub path: &'a Path<'a>,
    pub query: Option<&'a str>,
    pub prefix: &'a str,
    pub regex: Option<&'a Regex>,
}

/// The new path with its query. `None` if the client's part of it could lead above the route's part.
pub fn target(change: Option<&PathChange>, matched: &Matched<'_>) -> Option<String> {
    let mut target = match change {
        None => matched.path.sent.to_string(),
        Some(PathChange::Whole(path)) => path.clone(),
        Some(PathChange::Prefix(prefix)) => {
            prefix.trim_end_matches('/').to_owned() + path::after_prefix(&matched.path.sent, matched.prefix)
        }
        Some(PathChange::Template(template)) => {
            let expanded = expand(template, matched);
            Some(expanded).filter(|target| !path::has_dot_segment(&path::key(target.split('?').next().unwrap_or_default())))?
        }
    };
    if !target.starts_with('/') {
        target.insert(0, '/');
    }
    if let Some(query) = matched.query {
        target.push(if target.contains('?') { '&' } else { '?' });
        target += query;
    }
    Some(target)
}

/// What the client has encoded stays encoded, and a group in the query cannot add a parameter.
fn expand(template: &str, matched: &Matched<'_>) -> String {
    let groups = matched.regex.map(|regex| matched.path.groups(regex)).unwrap_or_default();
    let mut parts = template.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let mut characters = part.chars();
        let number = characters.next().and_then(|digit| digit.to_digit(10));
        let group = number.and_then(|number| groups.get(number as usize)).map_or("", String::as_str);
        if expanded.contains('?') {
            expanded.extend(utf8_percent_encode(group, QUERY_SYNTAX));
        } else {
            expanded += group;
        }
        expanded += characters.as_str();
    }
    expanded
}

/// Where the request has arrived.
pub struct Origin<'a> {
    pub scheme: &'a str,
    pub hostname: &'a str,
    pub port: u16,
}

pub fn location(redirect: &Redirect, origin: &Origin<'_>, matched: &Matched<'_>) -> Option<String> {
    let usual_port = |scheme: &str| if scheme == "https" { 443 } else { 80 };
    let scheme = redirect.scheme.as_deref().unwrap_or(origin.scheme);
    let port = redirect.port.or(redirect.scheme.as_deref().map(usual_port)).unwrap_or(origin.port);
    let port = if port == usual_port(scheme) { String::new() } else { format!(":{port}") };
    let hostname = redirect.hostname.as_deref().unwrap_or(origin.hostname);
    Some(format!("{scheme}://{hostname}{port}{}", target(redirect.path.as_ref(), matched)?))
}
