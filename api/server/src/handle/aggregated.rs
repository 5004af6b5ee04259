//! The steps of a request for an API that another server serves.

use std::sync::Arc;

use http::{Method, Response};
use trireme_kinds::status::Status;

use super::call::{Call, Notes};
use crate::{
    ApiServer,
    access::authorization::request_verb,
    aggregation::{Forwarded, Remote, as_authorized},
    fairness::Seat,
    http::{
        body::{RequestBody, ResponseBody},
        respond,
        router::{Route, path::ResourcePath},
        time_limit::{REQUEST_TIMEOUT, time_limit},
    },
    metrics::RequestLabels,
};

/// As in Kubernetes.
const LONG_RUNNING_SUBRESOURCES: [&str; 5] = ["attach", "exec", "log", "portforward", "proxy"];

/// # Errors
/// 404 for a version of a built-in metrics group that an APIService for another version has replaced.
pub fn remote_of(server: &ApiServer, route: &Route) -> Result<Option<Remote>, Status> {
    let (group, version) = match route {
        Route::Resource(ResourcePath { group, version, .. }) | Route::GroupVersion { group, version } => (&**group, &**version),
        Route::OpenApiV3(path) => path.strip_prefix("apis/").and_then(|path| path.split_once('/')).unwrap_or_default(),
        _ => return Ok(None),
    };
    if group.is_empty() {
        return Ok(None);
    }
    let remotes = server.aggregation.services.current();
    match remotes.find(group, version) {
        None if remotes.hides(group, version) => Err(Status::unknown_path()),
        found => Ok(found.cloned()),
    }
}

pub async fn respond(
    server: &Arc<ApiServer>,
    mut call: Call,
    route: &Route,
    remote: &Remote,
    body: RequestBody,
    notes: &mut Notes,
) -> Result<Response<ResponseBody>, Status> {
    let mut is_long_running = false;
    if let Route::Resource(path) = route {
        let verb = request_verb(&call.parts.method, path, &call.query);
        call.parts.uri = as_authorized(&call.parts.uri, path, &call.query, verb)?;
        is_long_running =
            verb == "watch" || path.subresource.as_deref().is_some_and(|name| LONG_RUNNING_SUBRESOURCES.contains(&name));
        notes.labels = RequestLabels::of_foreign(verb, path);
    } else if let (Route::GroupVersion { .. }, Some((list, _))) = (route, &remote.findings.resources)
        && call.parts.method == Method::GET
        && remote.responds_to_probes()
    {
        return Ok(respond::bytes(list.clone(), "application/json"));
    }
    let (seat, time_limit) = if is_long_running {
        (Seat::default(), REQUEST_TIMEOUT)
    } else {
        (call.wait_for_seat().await?, time_limit(&call.query)?)
    };
    let Call { context, parts, .. } = call;
    server.aggregation.forward(remote, Forwarded { context, parts, body, seat, time_limit, is_long_running }).await
}
