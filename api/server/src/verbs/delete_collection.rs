//! `DELETE` of a collection: deletes all selected objects.

use std::sync::Arc;

use futures::{FutureExt, future};
use trireme_kinds::status::Status;

use super::{
    delete::{DeleteOptions, delete_object},
    list,
    list_options::ListOptions,
};
use crate::{
    ApiServer,
    http::{
        request::ApiRequest,
        response::{ApiResponse, ListResponse},
    },
    objects::{cache::Filter, target::WriteTarget},
    write::Write,
};

const CONCURRENT_DELETIONS: usize = 16;

/// Deletes all objects that the query selects, and returns them.
///
/// # Errors
/// The errors of list and delete. Stops after the first object that cannot be deleted. An object that no longer exists is no
/// error.
pub async fn delete_collection(server: &ApiServer, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let options = DeleteOptions::parse(request)?;
    let list_options = ListOptions::parse(&request.query, false)?;
    let filter = Filter::parse(&request.resource, request.namespace.as_deref(), None, &request.query)?;
    let selected: ListResponse = list::collect(server, request, &list_options, &filter).await?;
    let targets: Vec<WriteTarget> = selected
        .objects
        .iter()
        .map(|object| WriteTarget {
            resource: Arc::clone(&request.resource),
            namespace: object.namespace().map(str::to_owned),
            name: object.name().to_owned(),
        })
        .collect();
    let write = Write::for_request(&server.writer, request)?;
    for chunk in targets.chunks(CONCURRENT_DELETIONS) {
        let deletions: Vec<_> = chunk
            .iter()
            .map(|target| delete_object(Write { target: target.clone(), ..write }, options.clone()).boxed())
            .collect();
        for outcome in future::join_all(deletions).await {
            match outcome {
                Ok(_) => {}
                Err(status) if status.is_not_found() => {}
                Err(status) => return Err(status),
            }
        }
    }
    Ok(ApiResponse::List(selected))
}
