//! `POST`: creates an object.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::status::Status;

use crate::{
    ApiServer,
    http::{decode_body, request::ApiRequest, response::ApiResponse},
    objects::{metadata, target::Current},
    write::{Modification, Plan, PlanError, Write, phases::plan_create},
};

/// How many generated names are tried when objects with such names exist.
const NAME_ATTEMPTS: usize = 8;

/// Creates the object in the body.
///
/// # Errors
/// 400, 403, 404 (no such namespace), 409 (the object exists), 415, 422, and errors of the store.
pub async fn create(server: &ApiServer, request: &mut ApiRequest) -> Result<ApiResponse, Status> {
    let mut object = decode_body::object(request)?;
    check_namespace(&mut object, request.namespace.as_deref())?;
    let given = metadata::name(&object);
    let base = metadata::text(&object, "generateName");
    let mut write = Write::for_request(&server.writer, request)?;
    let mut attempts_left = NAME_ATTEMPTS;
    loop {
        write.target.name =
            if given.is_empty() && !base.is_empty() { server.objects.generate_name(base) } else { given.to_owned() };
        match write.run(&mut Creation { object: &object }).await {
            Ok(outcome) => return Ok(outcome.into_response(request)),
            Err(status) if status.is_already_exists() && given.is_empty() && attempts_left > 1 => attempts_left -= 1,
            Err(status) => return Err(status),
        }
    }
}

/// Checks that the namespace in the body is the one in the path. Clients often send cluster-scoped objects with a namespace,
/// which is removed (`EnsureObjectNamespaceMatchesRequestNamespace`).
pub fn check_namespace(object: &mut Value, namespace: Option<&str>) -> Result<(), Status> {
    let given = metadata::text(object, "namespace");
    if given.is_empty() || given == namespace.unwrap_or_default() {
        return Ok(());
    }
    if namespace.is_none() {
        metadata::fields_mut(object).remove("namespace");
        return Ok(());
    }
    Err(Status::bad_request("the namespace of the provided object does not match the namespace sent on the request"))
}

/// Creates a decoded object.
struct Creation<'a> {
    object: &'a Value,
}

#[async_trait]
impl Modification for Creation<'_> {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let plan = plan_create(write, self.object.clone()).await?;
        // As in Kubernetes, it is the store that objects to this, after admission.
        if metadata::text(self.object, "resourceVersion").parse::<u64>().is_ok_and(|version| version != 0) {
            return Err(Status::bad_request("resourceVersion should not be set on objects to be created").into());
        }
        if current.is_some() {
            return Err(Status::already_exists(&write.target.resource, &write.target.name).into());
        }
        Ok(plan)
    }
}
