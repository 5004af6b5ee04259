//! `componentstatuses`. The leader runs the scheduler and the controllers, and restarts them when they fail. So they are healthy
//! exactly when the store is: while a leader has a quorum.

use std::sync::Arc;

use serde_json::json;
use trireme_kinds::status::Status;

use crate::{
    ApiServer, health,
    http::{
        request::ApiRequest,
        response::{ApiResponse, ListResponse},
    },
    objects::cache::{CachedObject, Filter},
};

pub async fn get(server: &ApiServer, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let name = request.object_name()?;
    match components(server).await.find(|component| component.name() == name) {
        Some(component) => Ok(ApiResponse::object(200, &request.resource, component.json)),
        None => {
            Err(Status { message: format!("componentstatus {name:?} not found"), ..Status::not_found(&request.resource, name) })
        }
    }
}

pub async fn list(server: &ApiServer, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let filter = Filter::parse(&request.resource, None, None, &request.query)?;
    let objects = components(server).await.filter(|component| filter.matches(component)).map(Arc::new).collect();
    let resource = request.resource.clone();
    Ok(ApiResponse::List(ListResponse { resource, objects, revision: Default::default(), continue_token: None, remaining: None }))
}

async fn components(server: &ApiServer) -> impl Iterator<Item = CachedObject> {
    let condition = match health::store_failure(server).await {
        None => json!({ "type": "Healthy", "status": "True", "message": "ok" }),
        Some(why) => json!({ "type": "Healthy", "status": "False", "message": why }),
    };
    server.settings.components.iter().map(move |name| {
        let metadata = json!({ "name": name });
        CachedObject::unstored(
            &json!({ "apiVersion": "v1", "kind": "ComponentStatus", "metadata": metadata, "conditions": [condition] }),
        )
    })
}
