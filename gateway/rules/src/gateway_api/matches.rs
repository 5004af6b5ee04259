//! The matches of HTTPRoutes and GRPCRoutes, and which one wins.

use std::cmp::Reverse;

use http::HeaderName;
use serde_json::Value;
use trireme_schema::json::Json;

use crate::{
    error::RuleError,
    patterns::{enclosing_regex, regex},
    table::{Match, PathMatch, TextMatch},
};

/// The lowest comes first. Among equals, the older route and then the earlier rule stays first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    path_type: u8,
    path_length: Reverse<usize>,
    grpc_method_length: Reverse<usize>,
    lacks_method: bool,
    headers: Reverse<usize>,
    query_parameters: Reverse<usize>,
}

impl Rank {
    /// The API leaves the rank of expressions open. Here they come between exact paths and prefixes.
    fn for_match(matches: &Match) -> Rank {
        let (path_type, path_length) = match &matches.path {
            PathMatch::Exact(path) => (0, path.len()),
            PathMatch::Regex(pattern) => (1, pattern.len()),
            PathMatch::Prefix(path) | PathMatch::StartsWith(path) => (2, path.trim_end_matches('/').len()),
            PathMatch::Any => (2, 0),
        };
        Rank {
            path_type,
            path_length: Reverse(path_length),
            grpc_method_length: Reverse(0),
            lacks_method: matches.method.is_none(),
            headers: Reverse(matches.headers.len()),
            query_parameters: Reverse(matches.query.len()),
        }
    }
}

pub fn http(matched: &Value) -> Result<(Rank, Match), RuleError> {
    let value = matched.at("path.value").as_str().unwrap_or("/");
    let path = match matched.at("path.type").text() {
        "Exact" => PathMatch::Exact(value.to_owned()),
        "" | "PathPrefix" => PathMatch::Prefix(value.to_owned()),
        "RegularExpression" => PathMatch::Regex(whole(value)?),
        other => return Err(RuleError::Unsupported { feature: "path type", name: other.to_owned() }),
    };
    let method = matched["method"].as_str().map(str::to_owned);
    let matches = Match { path, method, headers: headers(matched)?, query: named(&matched["queryParams"], str::to_owned)? };
    Ok((Rank::for_match(&matches), matches))
}

/// The path of a call is `/SERVICE/METHOD`.
pub fn grpc(matched: &Value) -> Result<(Rank, Match), RuleError> {
    let service = matched.at("method.service").as_str();
    let method = matched.at("method.method").as_str();
    let path = match (matched.at("method.type").text(), service, method) {
        (_, None, None) => PathMatch::Any,
        ("RegularExpression", ..) => {
            for pattern in service.into_iter().chain(method) {
                whole(pattern)?;
            }
            PathMatch::Regex(whole(&format!("/(?:{})/(?:{})", service.unwrap_or("[^/]+"), method.unwrap_or("[^/]+")))?)
        }
        (_, Some(service), Some(method)) => PathMatch::Exact(format!("/{service}/{method}")),
        (_, Some(service), None) => PathMatch::Prefix(format!("/{service}")),
        (_, None, Some(method)) => PathMatch::Regex(whole(&format!("/[^/]+/{}", regex::escape(method)))?),
    };
    let matches = Match { path, headers: headers(matched)?, ..Match::default() };
    let [path_length, grpc_method_length] = [service, method].map(|name| Reverse(name.map_or(0, str::len)));
    let path_type = if matches.path == PathMatch::Any { 2 } else { 0 };
    Ok((Rank { path_type, path_length, grpc_method_length, ..Rank::for_match(&matches) }, matches))
}

/// For a match that cannot be read: one that takes at least its requests, ahead of all expressions and prefixes.
pub fn enclosing(matched: &Value) -> (Rank, Match) {
    let matches = Match { path: PathMatch::Regex(enclosing_regex(matched.at("path.value").text())), ..Match::default() };
    let path_type = if matched["method"].is_object() { 0 } else { 1 };
    (Rank { path_type, path_length: Reverse(usize::MAX), ..Rank::for_match(&matches) }, matches)
}

/// An expression that must match the whole text.
fn whole(pattern: &str) -> Result<String, RuleError> {
    let anchored = format!("^(?:{pattern})$");
    // By itself too, so that `a)|(b` is refused.
    regex(pattern).and(regex(&anchored)).map_err(|cause| RuleError::InvalidRegex { pattern: pattern.to_owned(), cause })?;
    Ok(anchored)
}

fn headers(matched: &Value) -> Result<Vec<(String, TextMatch)>, RuleError> {
    let headers = named(&matched["headers"], str::to_lowercase)?;
    match headers.iter().find(|(name, _)| HeaderName::try_from(name).is_err()) {
        Some((name, _)) => Err(RuleError::InvalidHeaderName(name.clone())),
        None => Ok(headers),
    }
}

/// Only the first condition for a name counts.
fn named(conditions: &Value, normalize: fn(&str) -> String) -> Result<Vec<(String, TextMatch)>, RuleError> {
    let mut matches: Vec<(String, TextMatch)> = Vec::new();
    for condition in conditions.items() {
        let name = normalize(condition["name"].text());
        let value = condition["value"].text();
        let matched = match condition["type"].text() {
            "" | "Exact" => TextMatch::Exact(value.to_owned()),
            "RegularExpression" => TextMatch::Regex(whole(value)?),
            other => return Err(RuleError::Unsupported { feature: "match type", name: other.to_owned() }),
        };
        if !matches.iter().any(|(earlier, _)| *earlier == name) {
            matches.push((name, matched));
        }
    }
    Ok(matches)
}
