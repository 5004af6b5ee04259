//! `PATCH`: changes an object by a JSON patch, a merge patch or a strategic merge patch.

use async_trait::async_trait;
use serde_json::{Value, json};
use trireme_api::field::FieldError;
use trireme_kinds::{
    registry::Part,
    status::{Cause, Details, Status},
};
use trireme_schema::{
    parse,
    patch::{self, PatchError},
    types::Type,
};

use crate::{
    ApiServer,
    answer::Answer,
    decode_body, metadata,
    negotiate::MediaType,
    phases::plan_update,
    request::{ApiRequest, FieldValidation},
    write::{Current, Modification, Plan, Write},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatchType {
    Json,
    Merge,
    StrategicMerge,
}

impl PatchType {
    /// Parses the content type of a patch.
    ///
    /// # Errors
    /// 415 for any other type, including server-side apply.
    pub fn parse(content_type: Option<&str>) -> Result<Self, Status> {
        match MediaType::parse(content_type.unwrap_or_default()).essence.as_str() {
            "application/json-patch+json" => Ok(Self::Json),
            "application/merge-patch+json" => Ok(Self::Merge),
            "application/strategic-merge-patch+json" => Ok(Self::StrategicMerge),
            "application/apply-patch+yaml" | "application/apply-patch+cbor" => Err(Status::unsupported_media_type(
                "server-side apply (application/apply-patch+yaml) is not supported by this server; accepted media types \
                 include: application/json-patch+json, application/merge-patch+json, application/strategic-merge-patch+json",
            )),
            _ => Err(Status::unsupported_media_type(
                "the body of the request was in an unknown format - accepted media types include: \
                 application/json-patch+json, application/merge-patch+json, application/strategic-merge-patch+json",
            )),
        }
    }

    /// Applies a patch to a value.
    ///
    /// # Errors
    /// 400 for a malformed patch, 422 for one that cannot be applied to the value.
    pub fn apply(self, object_type: &Type, current: &Value, patch: &Value) -> Result<Value, Status> {
        match self {
            Self::Json => patch::json_patch(current, patch),
            Self::Merge => patch::merge_patch(current, patch),
            Self::StrategicMerge => patch::strategic_merge_patch(object_type, current, patch),
        }
        .map_err(|error| patch_error(&error))
    }
}

/// Parses the patch in a body, and finds its duplicate fields.
///
/// # Errors
/// 400 when it is not JSON.
pub fn parse_body(request: &ApiRequest) -> Result<parse::Parsed, Status> {
    parse::parse_json(&request.body).map_err(|error| decode_body::decode_error(&error))
}

fn patch_error(error: &PatchError) -> Status {
    match error {
        PatchError::Decode(_) => Status::bad_request(error.to_string()),
        PatchError::TooManyOperations(_) => Status::too_large(error.to_string()),
        PatchError::Apply(_) => {
            let message = "the server rejected our request due to an error in our request";
            let mut status = Status::new(422, "Invalid", message);
            // kubectl prints the message only if there are details without causes.
            status.details = Some(Details::default());
            status
        }
    }
}

/// The error for a patch whose result is no valid object of the kind. As in Kubernetes, the message does not name the kind.
fn invalid_patch(patched: &Value, why: String) -> Status {
    let error = FieldError::invalid("patch", patched.to_string(), why);
    let mut status = Status::new(422, "Invalid", format!(" \"\" is invalid: {error}"));
    let cause = Cause { reason: error.kind.reason().to_owned(), message: error.message(), field: error.path };
    status.details = Some(Details { causes: vec![cause], ..Details::default() });
    status
}

/// Changes an object by the patch in the body.
///
/// # Errors
/// 400, 403, 404, 409, 415, 422, and errors of the store.
pub async fn patch(server: &ApiServer, request: &mut ApiRequest, part: Part) -> Result<Answer, Status> {
    let patch_type = PatchType::parse(request.content_type.as_deref())?;
    let validation = request.field_validation()?;
    let parsed = parse_body(request)?;
    let mut modification = ApplyPatch { patch_type, patch: parsed.value, duplicates: parsed.duplicates, validation, part };
    let outcome = Write::of(server, request)?.run(&mut modification).await?;
    Ok(outcome.into_answer(request))
}

struct ApplyPatch {
    patch_type: PatchType,
    patch: Value,
    duplicates: Vec<String>,
    validation: FieldValidation,
    part: Part,
}

#[async_trait]
impl Modification for ApplyPatch {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, Status> {
        let target = &write.target;
        let resource = &target.resource;
        let current = current.ok_or_else(|| Status::not_found(resource, &target.name))?;
        let apply = || self.patch_type.apply(&resource.object_type, &current.value, &self.patch);
        let mut patched = apply()?;
        decode_body::check_size(&patched)?;
        if !patched.is_object() {
            return Err(Status::bad_request(format!(
                "{}: the patched object is not an object",
                decode_body::cannot_be_handled(resource)
            )));
        }
        if patched["kind"] != current.value["kind"] || patched["apiVersion"] != current.value["apiVersion"] {
            patched["kind"] = json!(resource.kind);
            patched["apiVersion"] = json!(resource.api_version);
        }
        if metadata::name(&patched) != target.name {
            let why = format!(
                "the name of the object ({}) does not match the name on the URL ({})",
                metadata::name(&patched),
                target.name
            );
            return Err(Status::bad_request(why));
        }
        // The error contains the result of the patch, which decoding has changed.
        let refuse = |why| apply().map_or_else(|status| status, |patched| invalid_patch(&patched, why));
        let unknown = resource.behaviour.decode(&mut patched).map_err(|error| refuse(error.0))?;
        let mut warnings = Vec::new();
        decode_body::warn_or_refuse(decode_body::field_errors(&unknown, &self.duplicates), self.validation, &mut warnings)
            .map_err(refuse)?;
        let mut plan = plan_update(write, patched, current, self.part).await?;
        plan.warnings.extend(warnings);
        Ok(plan)
    }
}
