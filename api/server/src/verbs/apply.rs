//! Server-side apply: a `PATCH` whose body has the fields that one manager wants. It creates the object if there is none.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    registry::Part,
    status::{Cause, Details, Reason, Status},
};
use trireme_primitives::field::FieldError;
use trireme_schema::{
    managed::{ApplyError, Conflict, FieldManager, OnConflict},
    normalize::TypeError,
    parse::{DecodeError, Parsed, parse_applied},
};

use super::{
    create::check_namespace,
    update::{authorize_creation, check_name},
};
use crate::{
    http::{
        decode_body,
        request::{ApiRequest, FieldValidation, invalid_options},
    },
    objects::{metadata, target::Current},
    write::{
        Modification, Plan, PlanError, Write, WriteKind,
        phases::{plan_create_with_managed_fields, plan_update_with_managed_fields},
    },
};

pub struct Apply {
    configuration: Parsed,
    on_conflict: OnConflict,
    validation: FieldValidation,
    part: Part,
}

impl Apply {
    /// Reads the options and the body.
    ///
    /// # Errors
    /// 400, 413 or 422.
    pub fn read(request: &ApiRequest, part: Part) -> Result<Self, Status> {
        if request.query.non_empty("fieldManager").is_none() {
            return Err(invalid_options(
                request.options_kind,
                &[FieldError::required("fieldManager", "is required for apply patch")],
            ));
        }
        let validation = request.field_validation()?;
        let configuration = parse_applied(&request.body).map_err(|error| match error {
            DecodeError::Yaml(_) => Status::bad_request(format!("error decoding YAML: {error}")),
            _ => decode_body::decode_error(&error),
        })?;
        request.context.audit.note_body(&configuration.value);
        let on_conflict = if request.query.flag("force") { OnConflict::Force } else { OnConflict::Refuse };
        Ok(Self { configuration, on_conflict, validation, part })
    }

    /// Returns the decoded object with its managed fields, and the warnings.
    ///
    /// # Errors
    /// 400, 409 or 413. As in Kubernetes, a configuration that does not fit the schema gets 500 without a reason.
    pub fn merge(
        &self,
        manager: &FieldManager,
        live: Option<&Value>,
        decode: impl Fn(&mut Value) -> Result<Vec<String>, TypeError>,
    ) -> Result<(Value, Vec<String>), Status> {
        let value = &self.configuration.value;
        let mut object = manager.apply(live, value, self.on_conflict).map_err(status_of)?;
        decode_body::check_size(&object)?;
        decode(&mut object).map_err(|why| {
            Status::new(
                500,
                Reason::Unknown,
                format!("failed to convert new object ({}) to proper version: {why}", FieldManager::describe(value)),
            )
        })?;
        let mut warnings = Vec::from_iter(self.configuration.documents_warning());
        match (self.validation, self.configuration.repeated_keys_error()) {
            (FieldValidation::Strict, Some(why)) => {
                return Err(Status::bad_request(format!("error strict decoding YAML: {}", DecodeError::Yaml(why))));
            }
            (FieldValidation::Warn, _) => warnings.extend_from_slice(&self.configuration.repeated_keys),
            _ => {}
        }
        Ok((object, warnings))
    }
}

#[async_trait]
impl Modification for Apply {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let target = &write.target;
        if current.is_none() && self.part != Part::Main {
            return Err(target.not_found().into());
        }
        let decode = |object: &mut Value| target.resource.behaviour.decode(object);
        let merge = |manager: &FieldManager| self.merge(manager, current.map(|current| &current.value), decode);
        let (mut object, warnings) = write.with_field_manager(self.part, merge).await??;
        check_namespace(&mut object, target.namespace.as_deref())?;
        check_name(&object, &target.name)?;
        let mut plan = match (current, metadata::text(&object, "uid")) {
            (Some(current), _) => plan_update_with_managed_fields(write, object, current, self.part).await?,
            (None, "") => {
                authorize_creation(write).await?;
                plan_create_with_managed_fields(write, object).await?
            }
            (None, uid) => {
                let why = format!("uid mismatch: the provided object specified uid {uid}, and no existing object was found");
                return Err(Status::conflict(&target.resource, &target.name, &why).into());
            }
        };
        plan.warnings.extend(warnings);
        Ok(plan)
    }

    fn kind(&self) -> WriteKind {
        WriteKind::Apply
    }
}

fn status_of(error: ApplyError) -> Status {
    match error {
        ApplyError::WrongKind(_) | ApplyError::HasManagedFields => Status::bad_request(error.to_string()),
        ApplyError::Mismatch { .. } => Status::new(500, Reason::Unknown, error.to_string()),
        ApplyError::Conflicts(conflicts) => {
            let details = Details { causes: conflicts.causes.into_iter().map(conflict_cause).collect(), ..Details::default() };
            Status { details: Some(details), ..Status::new(409, Reason::Conflict, conflicts.message) }
        }
    }
}

fn conflict_cause(Conflict { message, path }: Conflict) -> Cause {
    Cause { reason: "FieldManagerConflict".to_owned(), message, field: path }
}
