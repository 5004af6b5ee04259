//! The new paths of rewrites, and the locations of redirects.

use http::uri::Authority;
use trireme_gateway_rules::table::Redirect;

use super::templates::{Facts, Template};
use crate::path;

pub enum PathChange {
    Whole(String),
    Prefix(String),
    Template(Template),
}

/// The new path with its query. `None` if the client's part of it could lead above the route's part.
pub fn target(change: Option<&PathChange>, facts: &Facts<'_>) -> Option<String> {
    let mut keeps_query = true;
    let mut target = match change {
        None => facts.path.sent.to_string(),
        Some(PathChange::Whole(path)) => path.clone(),
        Some(PathChange::Prefix(prefix)) => {
            prefix.trim_end_matches('/').to_owned() + path::after_prefix(&facts.path.sent, facts.prefix)
        }
        Some(PathChange::Template(template)) => {
            let filled = checked_path(template, facts)?;
            keeps_query = !template.has_query() && !filled.ends_with('?');
            filled.strip_suffix('?').map(str::to_owned).unwrap_or(filled)
        }
    };
    if !target.starts_with('/') {
        target.insert(0, '/');
    }
    Some(if keeps_query { with_query(target, facts) } else { target })
}

/// `None` if the client's part of the path could lead above the template's part.
pub fn checked_path(template: &Template, facts: &Facts<'_>) -> Option<String> {
    let filled = template.url(facts);
    (!path::has_dot_segment(&path::key(filled.split('?').next().unwrap_or_default()))).then_some(filled)
}

/// A browser takes a location that starts with two slashes for another host, so a client's path cannot make one.
pub fn redirect_url(template: &Template, keeps_query: bool, facts: &Facts<'_>) -> String {
    let mut url = template.url(facts);
    if url.starts_with('/') {
        url = format!("/{}", url.trim_start_matches(['/', '\\']));
    }
    if keeps_query && !template.has_query() { with_query(url, facts) } else { url }
}

fn with_query(mut url: String, facts: &Facts<'_>) -> String {
    if let Some(query) = facts.query {
        url.push(if url.contains('?') { '&' } else { '?' });
        url += query;
    }
    url
}

fn usual_port(scheme: &str) -> u16 {
    if scheme == "https" { 443 } else { 80 }
}

pub fn location(redirect: &Redirect, change: Option<&PathChange>, facts: &Facts<'_>) -> Option<String> {
    let forwarded = facts.forwarded;
    let scheme = redirect.scheme.as_deref().unwrap_or(forwarded.scheme());
    let own_port = forwarded.port.to_str().ok().and_then(|port| port.parse().ok()).unwrap_or(facts.listener_port);
    let port = redirect.port.or(redirect.scheme.as_deref().map(usual_port)).unwrap_or(own_port);
    let port = if port == usual_port(scheme) { String::new() } else { format!(":{port}") };
    let reported = forwarded.host.as_ref().and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let hostname = redirect.hostname.as_deref().or(reported.as_ref().map(Authority::host)).unwrap_or(facts.hostname);
    Some(format!("{scheme}://{hostname}{port}{}", target(change, facts)?))
}
