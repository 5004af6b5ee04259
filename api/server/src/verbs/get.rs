//! `GET`: returns one object.

use trireme_kinds::status::Status;

use super::list_options::parse_revision;
use crate::{
    ApiServer,
    conversion::Converter,
    http::{request::ApiRequest, response::ApiResponse},
    objects::{form::Format, keys, store_error::too_large_resource_version},
};

/// Returns the newest version of the object, or the one that this server has for `resourceVersion=0`.
///
/// # Errors
/// 404 when the object does not exist, 400 for an invalid resourceVersion, and errors of the store.
pub async fn get(server: &ApiServer, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let name = request.object_name()?;
    match parse_revision(request.query.get("resourceVersion"))? {
        None => {
            server.objects.catch_up().await?;
        }
        Some(revision) => server
            .objects
            .caches()
            .wait_for(revision)
            .await
            .map_err(|behind| too_large_resource_version(behind.requested, behind.current))?,
    }
    let cache = server.objects.refreshed_cache(&request.resource).await?;
    let found = cache.object(&keys::object_path(request.namespace.as_deref(), name));
    let mut object = found.ok_or_else(|| Status::not_found(&request.resource, name))?;
    if let Some(converter) = Converter::for_resource(&server.conversions, &request.resource) {
        converter.replace(vec![&mut object]).await?;
    }
    Ok(ApiResponse::object(200, &request.resource, object.form(&request.resource, Format::Json)?))
}
