//! Refuses the paths that another server could read as a different resource than the one that was authorized.
//!
//! The router splits a path and then decodes its segments. A server in Go decodes first, and many servers resolve `.` and `..`.

use percent_encoding::percent_decode_str;
use trireme_kinds::status::Status;

use super::path::{ResourcePath, Route};

/// For every request. `path` is the text that `route` was parsed from.
///
/// # Errors
/// 400.
pub fn check_segments(path: &str, route: &Route) -> Result<(), Status> {
    let Route::Resource(resource) = route else { return Ok(()) };
    for segment in without_rest(path, resource).split('/') {
        let decoded = percent_decode_str(segment).decode_utf8_lossy();
        if decoded.contains('/') {
            return Err(invalid(&decoded, "may not contain '/'"));
        }
        if matches!(&*decoded, "." | "..") {
            return Err(invalid(&decoded, &format!("may not be '{decoded}'")));
        }
    }
    // A proxy resolves the dot segments behind its subresource, but cannot know how its backend reads escaped slashes.
    for segment in resource.rest.split('/') {
        let decoded = percent_decode_str(segment).decode_utf8_lossy();
        if decoded.contains('/') && has_dot_segment(&decoded) {
            return Err(invalid(&decoded, "may not hide '.' or '..' behind an escaped '/'"));
        }
    }
    Ok(())
}

/// For a request that is passed on with its whole path.
///
/// # Errors
/// 400, or 404 for the old forms `/watch/…` and `/proxy/…` where a Kubernetes server would see another verb.
pub fn check_forwarded(path: &str, resource: &ResourcePath, verb: &str) -> Result<(), Status> {
    if has_dot_segment(&percent_decode_str(path).decode_utf8_lossy()) {
        return Err(Status::bad_request("the path may not contain '.' or '..' as a segment"));
    }
    if without_rest(path, resource).contains("//") {
        return Err(Status::bad_request("the path may not contain an empty segment"));
    }
    let starts_with_proxy = resource.plural == "proxy" && resource.namespace.is_none();
    if starts_with_proxy || (resource.watch && verb != "watch") {
        return Err(Status::unknown_path());
    }
    Ok(())
}

fn without_rest<'a>(path: &'a str, resource: &ResourcePath) -> &'a str {
    path.strip_suffix(resource.rest.as_str()).unwrap_or(path)
}

/// Servers in Java drop what follows a `;` in a segment.
fn has_dot_segment(decoded: &str) -> bool {
    decoded.split('/').any(|segment| matches!(segment.split(';').next(), Some("." | "..")))
}

fn invalid(segment: &str, why: &str) -> Status {
    Status::bad_request(format!("invalid path segment {segment:?}: {why}"))
}
