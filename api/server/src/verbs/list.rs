//! `GET` of a collection: lists objects.

use std::sync::Arc;

use trireme_kinds::status::Status;
use trireme_storage::{model::Revision, store::StoreError};

use super::list_options::{ContinueToken, ListOptions, RevisionMatch};
use crate::{
    ApiServer,
    http::{
        request::ApiRequest,
        response::{ApiResponse, ListResponse},
    },
    objects::{
        cache::{CachedObject, Filter, Snapshot},
        store_error::{status_of, too_large_resource_version},
    },
};

/// The message for a token that continues a list with the current objects (`k8s.io/apiserver/pkg/storage/etcd3`).
const INCONSISTENT_CONTINUE: &str = "The provided continue parameter is too old to display a consistent list result. You can \
     start a new list without the continue parameter, or use the continue token in this response to retrieve the remainder of \
     the results. Continuing with the provided token results in an inconsistent list - objects that were created, modified, or \
     deleted between the time the first chunk was returned and now may show up in the list.";

/// Returns the objects that the query selects.
///
/// # Errors
/// 400 for invalid parameters, 410 for a revision that has been compacted, and errors of the store.
pub async fn list(server: &ApiServer, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let options = ListOptions::parse(&request.query, false)?;
    let filter = Filter::parse(&request.resource, request.namespace.as_deref(), None, &request.query)?;
    collect(server, request, &options, &filter).await.map(ApiResponse::List)
}

/// Lists the objects for these options.
///
/// # Errors
/// As [`list`].
pub async fn collect(
    server: &ApiServer,
    request: &ApiRequest,
    options: &ListOptions,
    filter: &Filter,
) -> Result<ListResponse, Status> {
    if let Some(token) = &options.continue_token {
        if options.revision.is_some_and(|revision| revision.0 > 0) {
            return Err(Status::bad_request("specifying resource version is not allowed when using continue"));
        }
        let Some(revision) = token.revision else {
            server.objects.catch_up().await?;
            let applied = server.objects.caches().applied();
            let snapshot = server.objects.refreshed_cache(&request.resource).await?.snapshot(applied);
            return page_of(server, request, options, filter, &snapshot).await;
        };
        return page_at(server, request, options, filter, revision).await;
    }
    server.metrics.count_list(filter);
    match (options.revision, options.revision_match) {
        (None, _) => {
            server.objects.catch_up().await?;
        }
        (Some(revision), Some(RevisionMatch::Exact)) => return page_at(server, request, options, filter, revision).await,
        // As documented for Kubernetes, the default for a list with a limit is `Exact`.
        (Some(revision), None) if options.limit.is_some() && revision.0 > 0 => {
            return page_at(server, request, options, filter, revision).await;
        }
        (Some(revision), _) => server
            .objects
            .caches()
            .wait_for(revision)
            .await
            .map_err(|behind| too_large_resource_version(behind.requested, behind.current))?,
    }
    let applied = server.objects.caches().applied();
    let cache = server.objects.refreshed_cache(&request.resource).await?;
    let mut snapshot = cache.snapshot_for(&filter.before_conversion(&request.resource), applied);
    // A list of several pages pins its snapshot, which then must be complete.
    if options.limit.is_some_and(|limit| snapshot.objects.len() > limit) {
        snapshot = cache.snapshot(applied);
    }
    page_of(server, request, options, filter, &snapshot).await
}

/// A page of the objects at `revision`.
async fn page_at(
    server: &ApiServer,
    request: &ApiRequest,
    options: &ListOptions,
    filter: &Filter,
    revision: Revision,
) -> Result<ListResponse, Status> {
    server
        .objects
        .caches()
        .wait_for(revision)
        .await
        .map_err(|behind| too_large_resource_version(behind.requested, behind.current))?;
    let cache = server.objects.refreshed_cache(&request.resource).await?;
    let snapshot = cache.snapshot_at(server.objects.store(), revision).await.map_err(|error| match error {
        StoreError::Compacted { .. } => compacted_error(options.continue_token.as_ref()),
        other => status_of(&other),
    })?;
    page_of(server, request, options, filter, &snapshot).await
}

/// The error for a compacted revision. For a page after the first, it contains a token that continues with the current objects.
fn compacted_error(token: Option<&ContinueToken>) -> Status {
    let Some(token) = token else { return Status::expired("The resourceVersion for the provided list is too old.") };
    let mut status = Status::expired(INCONSISTENT_CONTINUE);
    status.continue_token = Some(ContinueToken { revision: None, after: token.after.clone(), remaining: None }.encode());
    status
}

/// A page of a snapshot.
async fn page_of(
    server: &ApiServer,
    request: &ApiRequest,
    options: &ListOptions,
    filter: &Filter,
    snapshot: &Snapshot,
) -> Result<ListResponse, Status> {
    let revision = snapshot.revision;
    // resourceVersion=0 has no pages, as in Kubernetes (`computeListLimit` in `k8s.io/apiserver/pkg/storage/cacher`).
    let has_pages = options.revision != Some(Revision(0));
    let limit = if has_pages { options.limit.unwrap_or(usize::MAX) } else { usize::MAX };
    let token = options.continue_token.as_ref();
    let after = token.map(|token| token.after.as_str());
    let (objects, is_cut) = server.conversions.select(&request.resource, snapshot, filter, after, limit).await?;
    if is_cut && let Ok(cache) = server.objects.cache(&request.resource) {
        cache.pin(snapshot, 0);
    }
    let last = if is_cut && filter.selects_everything() { objects.last() } else { None };
    let remaining = last.map(|last| match (token.and_then(|token| token.remaining), after, &filter.namespace) {
        (Some(before), ..) => before.saturating_sub(objects.len() as u64),
        (None, None, None) => (snapshot.objects.len() - objects.len()) as u64,
        _ => snapshot.iter(filter.namespace.as_deref(), Some(&last.path)).count() as u64,
    });
    Ok(respond(request, objects, revision, is_cut, remaining))
}

fn respond(
    request: &ApiRequest,
    objects: Vec<Arc<CachedObject>>,
    revision: Revision,
    is_cut: bool,
    remaining: Option<u64>,
) -> ListResponse {
    let continue_token = match objects.last() {
        Some(last) if is_cut => {
            Some(ContinueToken { revision: Some(revision), after: last.path.to_string(), remaining }.encode())
        }
        _ => None,
    };
    ListResponse { resource: request.resource.clone(), objects, revision, continue_token, remaining }
}
