//! `PATCH`: changes an object by a JSON patch, a merge patch, a strategic merge patch or server-side apply.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    registry::Part,
    status::{Cause, Details, Reason, Status},
};
use trireme_primitives::field::FieldError;
use trireme_schema::{
    json::Json,
    normalize::TypeError,
    parse::{self, Parsed},
    patch::{self, PatchError},
    types::Type,
};

use super::{apply::Apply, create::check_namespace, update::check_name};
use crate::{
    ApiServer,
    http::{
        decode_body,
        negotiate::MediaType,
        request::{ApiRequest, FieldValidation, invalid_options},
        response::ApiResponse,
    },
    objects::target::Current,
    write::{Modification, Plan, PlanError, Write, phases::plan_update},
};

const JSON: &str = "application/json-patch+json";
const MERGE: &str = "application/merge-patch+json";
const STRATEGIC: &str = "application/strategic-merge-patch+json";
const APPLY: &str = "application/apply-patch+yaml";

/// Changes an object by the patch in the body.
///
/// # Errors
/// 400, 403, 404, 409, 415, 422, and errors of the store.
pub async fn patch(server: &ApiServer, request: &mut ApiRequest, part: Part) -> Result<ApiResponse, Status> {
    let mut patch = Patch::read(request, part)?;
    let modification: &mut dyn Modification = match &mut patch {
        Patch::Apply(apply) => apply,
        Patch::Edit(edit) => edit,
    };
    let outcome = Write::for_request(&server.writer, request)?.run(modification).await?;
    Ok(outcome.into_response(request))
}

pub enum Patch {
    Apply(Apply),
    Edit(Edit),
}

impl Patch {
    /// Reads the options and the body.
    ///
    /// # Errors
    /// 400, 413, 415 or 422.
    pub fn read(request: &ApiRequest, part: Part) -> Result<Self, Status> {
        let accepted: &[&str] =
            if request.resource.is_custom() { &[JSON, MERGE, APPLY] } else { &[JSON, MERGE, STRATEGIC, APPLY] };
        let algorithm: Algorithm = match MediaType::parse(request.content_type.as_deref().unwrap_or_default()).essence.as_str() {
            APPLY => return Apply::read(request, part).map(Self::Apply),
            JSON => |_, current, patch| patch::json_patch(current, patch),
            MERGE => |_, current, patch| patch::merge_patch(current, patch),
            STRATEGIC if accepted.contains(&STRATEGIC) => patch::strategic_merge_patch,
            _ => {
                let why = "the body of the request was in an unknown format - accepted media types include";
                return Err(Status::unsupported_media_type(format!("{why}: {}", accepted.join(", "))));
            }
        };
        if request.query.get("force").is_some() {
            return Err(invalid_options(
                request.options_kind,
                &[FieldError::forbidden("force", "may not be specified for non-apply patch")],
            ));
        }
        let validation = request.field_validation()?;
        let body = parse::parse_json(&request.body).map_err(|error| decode_body::decode_error(&error))?;
        request.context.audit.note_body(&body.value);
        Ok(Self::Edit(Edit { algorithm, body, validation, part }))
    }
}

type Algorithm = fn(&Type, &Value, &Value) -> Result<Value, PatchError>;

/// Any patch but an apply.
pub struct Edit {
    algorithm: Algorithm,
    body: Parsed,
    validation: FieldValidation,
    part: Part,
}

impl Edit {
    /// Returns the decoded result of the patch, and the warnings.
    ///
    /// # Errors
    /// 400 for a malformed patch, 413, and 422 for one that cannot be applied to the object.
    pub fn patched(
        &self,
        object_type: &Type,
        current: &Value,
        decode: impl Fn(&mut Value) -> Result<Vec<String>, TypeError>,
    ) -> Result<(Value, Vec<String>), Status> {
        let run = || (self.algorithm)(object_type, current, &self.body.value).map_err(|error| patch_error(&error));
        let mut patched = run()?;
        decode_body::check_size(&patched)?;
        if !patched.is_object() {
            return Err(Status::bad_request("the patched object is not an object"));
        }
        patched.copy_from(current, "kind");
        patched.copy_from(current, "apiVersion");
        decode_body::keep_owner_reset(object_type, &mut patched);
        // The error contains the result of the patch, which decoding has changed.
        let refuse = |why| run().map_or_else(|status| status, |patched| invalid_patch(&patched, why));
        let unknown = decode(&mut patched).map_err(|error| refuse(error.0))?;
        let mut warnings = Vec::new();
        decode_body::warn_or_refuse(decode_body::field_errors(&unknown, &self.body.duplicates), self.validation, &mut warnings)
            .map_err(|error| refuse(error.to_string()))?;
        Ok((patched, warnings))
    }
}

#[async_trait]
impl Modification for Edit {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let target = &write.target;
        let resource = &write.target.resource;
        let current = current.ok_or_else(|| target.not_found())?;
        let (mut patched, warnings) =
            self.patched(&resource.object_type, &current.value, |object| resource.behaviour.decode(object))?;
        check_namespace(&mut patched, target.namespace.as_deref())?;
        check_name(&patched, &target.name)?;
        let mut plan = plan_update(write, patched, current, self.part).await?;
        plan.warnings.extend(warnings);
        Ok(plan)
    }
}

fn patch_error(error: &PatchError) -> Status {
    match error {
        PatchError::Decode(_) => Status::bad_request(error.to_string()),
        PatchError::TooManyOperations(_) => Status::too_large(error.to_string()),
        PatchError::Apply(_) | PatchError::Test(_) => {
            let message = "the server rejected our request due to an error in our request";
            let mut status = Status::new(422, Reason::Invalid, message);
            // kubectl prints the message only if there are details without causes.
            status.details = Some(Details::default());
            status
        }
    }
}

/// The error for a patch whose result is no valid object of the kind. As in Kubernetes, the message does not name the kind.
fn invalid_patch(patched: &Value, why: String) -> Status {
    let error = FieldError::invalid("patch", patched.to_string(), why);
    let mut status = Status::new(422, Reason::Invalid, format!(" \"\" is invalid: {error}"));
    let cause = Cause { reason: error.kind.reason().to_owned(), message: error.message(), field: error.path };
    status.details = Some(Details { causes: vec![cause], ..Details::default() });
    status
}
