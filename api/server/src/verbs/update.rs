//! `PUT`: replaces an object.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{registry::Part, status::Status};
use trireme_primitives::field::FieldError;

use super::create::check_namespace;
use crate::{
    ApiServer,
    access::authorization::Attributes,
    http::{decode_body, request::ApiRequest, response::ApiResponse},
    objects::{metadata, target::Current},
    write::{
        Modification, Plan, PlanError, Write,
        phases::{plan_create, plan_update},
    },
};

/// Replaces an object by the one in the body.
///
/// # Errors
/// 400, 403, 404, 409 (the object has changed), 415, 422, and errors of the store.
pub async fn update(server: &ApiServer, request: &mut ApiRequest, part: Part) -> Result<ApiResponse, Status> {
    let mut object = decode_body::object(request)?;
    check_namespace(&mut object, request.namespace.as_deref())?;
    check_name(&object, request.object_name()?)?;
    let outcome =
        Write::for_request(&server.writer, request)?.run(&mut Replacement { request, object: Some(object), part }).await?;
    Ok(outcome.into_response(request))
}

pub fn check_name(object: &Value, name: &str) -> Result<(), Status> {
    match metadata::name(object) {
        "" => Err(Status::bad_request("name must be provided")),
        given if given == name => Ok(()),
        given => {
            Err(Status::bad_request(format!("the name of the object ({given}) does not match the name on the URL ({name})")))
        }
    }
}

/// An update or a patch that creates its object also needs the verb `create`.
pub async fn authorize_creation(write: &Write<'_>) -> Result<(), Status> {
    let Write { context, target, .. } = write;
    let attributes = Attributes {
        verb: "create",
        group: &target.resource.group,
        version: &target.resource.version,
        resource: &target.resource.plural,
        namespace: target.namespace.as_deref().unwrap_or_default(),
        name: &target.name,
        ..Attributes::default()
    };
    write.access().require(&context.user, &attributes).await
}

struct Replacement<'a> {
    request: &'a ApiRequest,
    /// The first plan takes it. Most updates need no other plan, so decoding it again costs less than keeping a copy.
    object: Option<Value>,
    part: Part,
}

impl Replacement<'_> {
    fn take_object(&mut self) -> Result<Value, Status> {
        if let Some(object) = self.object.take() {
            return Ok(object);
        }
        let mut object = decode_body::object_again(self.request)?;
        check_namespace(&mut object, self.request.namespace.as_deref())?;
        Ok(object)
    }
}

#[async_trait]
impl Modification for Replacement<'_> {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let resource = &write.target.resource;
        let name = &write.target.name;
        let object = self.take_object()?;
        let Some(current) = current else {
            if self.part != Part::Main || !resource.policy.put_creates || !metadata::text(&object, "uid").is_empty() {
                return Err(write.target.not_found().into());
            }
            authorize_creation(write).await?;
            return plan_create(write, object).await;
        };
        write.target.check_uid(&object, current)?;
        if resource.policy.put_needs_version && matches!(metadata::text(&object, "resourceVersion"), "" | "0") {
            let error = FieldError::invalid("metadata.resourceVersion", 0, "must be specified for an update");
            return Err(Status::invalid_kind(&resource.group, &resource.plural, name, &[error]).into());
        }
        plan_update(write, object, current, self.part).await
    }
}
