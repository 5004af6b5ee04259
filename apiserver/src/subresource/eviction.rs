//! `pods/eviction`: a deletion that the server may refuse to protect an application.

use serde_json::Value;
use trireme_kinds::status::Status;

use crate::{
    ApiServer,
    admission::node_restriction,
    answer::{Answer, success},
    decode_body, metadata,
    request::{ApiRequest, Persistence},
    verbs::delete::{DeleteOptions, delete_object},
    write::Write,
};

/// Evicts a pod: deletes it with the options in the body. The server does not support disruption budgets yet, so it never
/// refuses.
///
/// # Errors
/// 400, 403, 404, 409, and errors of the store.
pub async fn evict(server: &ApiServer, request: &ApiRequest) -> Result<Answer, Status> {
    let from_query = request.persistence()?;
    let eviction = decode_body::document(request, "policy/v1", "Eviction")?;
    let name = request.object_name()?.to_owned();
    let given = metadata::name(&eviction);
    if !given.is_empty() && given != name {
        return Err(Status::bad_request("name in URL does not match name in Eviction object"));
    }
    let empty = Value::Object(serde_json::Map::new());
    let delete_options = eviction.get("deleteOptions").filter(|options| !options.is_null()).unwrap_or(&empty);
    let mut options = DeleteOptions::from_value(delete_options)?;
    if from_query == Persistence::DryRun {
        options.persistence = from_query;
    }
    let write = Write::of(server, request)?;
    node_restriction::check_eviction(&write).await?;
    delete_object(write, options).await?;
    Ok(success(201, None))
}
