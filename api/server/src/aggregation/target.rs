//! The path and the query that another server gets. They must mean to it what they meant to the authorizer.

use http::Uri;
use trireme_kinds::status::Status;

use crate::{
    http::router::{ambiguity::check_forwarded, path::ResourcePath},
    query::{Query, percent_encode},
};

/// Authorizers see the first value of each.
const SELECTORS: [&str; 2] = ["fieldSelector", "labelSelector"];
/// Servers ignore what exceeds their own limit, and that may be a selector. Node.js has this one.
const MAX_PARAMETERS: usize = 1000;

/// The query is encoded again, because servers differ in what they make of `;`, of invalid escapes, of repeated parameters, and
/// of the values of `watch`. The query of a subresource decides nothing, and may be meant for a program behind a proxy.
///
/// # Errors
/// 400 or 404 for an ambiguous path, 400 for too many parameters.
pub fn as_authorized(uri: &Uri, resource: &ResourcePath, query: &Query, verb: &str) -> Result<Uri, Status> {
    check_forwarded(uri.path(), resource, verb)?;
    if resource.subresource.is_some() || uri.query().is_none() {
        return Ok(uri.clone());
    }
    if query.pairs().len() > MAX_PARAMETERS {
        return Err(Status::bad_request(format!("the query has more than {MAX_PARAMETERS} parameters")));
    }
    let mut pairs: Vec<(&str, &str)> = query.pairs().filter(|(name, _)| *name != "watch" && !SELECTORS.contains(name)).collect();
    pairs.extend(SELECTORS.into_iter().filter_map(|name| Some((name, query.get(name)?))));
    if verb == "watch" {
        pairs.push(("watch", "true"));
    }
    let encoded: Vec<String> =
        pairs.iter().map(|(name, value)| format!("{}={}", percent_encode(name), percent_encode(value))).collect();
    let separator = if encoded.is_empty() { "" } else { "?" };
    let target = format!("{}{separator}{}", uri.path(), encoded.join("&"));
    target.parse().map_err(|error| Status::bad_request(format!("the query cannot be passed on: {error}")))
}
