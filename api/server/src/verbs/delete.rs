//! `DELETE`: deletes one object.

use async_trait::async_trait;
use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_kinds::{
    metadata::{FOREGROUND, ORPHAN},
    registry::{Deletion, Part, Resource},
    status::Status,
};
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;
use trireme_storage::planted_bug;

use crate::{
    ApiServer,
    admission::dynamic::{Operation, Options, Request},
    http::{
        decode_body,
        request::{ApiRequest, Persistence, invalid_options, persistence},
        response::{ApiResponse, success},
    },
    objects::{
        metadata,
        target::{Current, TransactionExtras, WriteTarget},
    },
    write::{
        Effect, Modification, Plan, PlanError, PlannedChange, Write, WriteKind, WriteOutcome, loop_permissions::authorize_loop,
    },
};

const KIND: &str = "DeleteOptions";

/// What happens to the objects that the deleted one owns (`propagationPolicy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Propagation {
    Orphan,
    Background,
    Foreground,
}

/// `meta.k8s.io/v1` DeleteOptions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteOptions {
    pub grace_period_seconds: Option<i64>,
    pub uid: Option<String>,
    pub resource_version: Option<String>,
    pub propagation: Option<Propagation>,
    /// Whether the client has chosen `propagation` with `orphanDependents`.
    pub has_old_propagation: bool,
    pub persistence: Persistence,
}

impl DeleteOptions {
    /// Reads the options from the body, or from the query if there is no body.
    ///
    /// # Errors
    /// 400 or 422 for options that are invalid or contradict each other.
    pub fn parse(request: &ApiRequest) -> Result<Self, Status> {
        let from_query = request.persistence()?;
        if request.body.is_empty() {
            let query = &request.query;
            let propagation = propagation(query.optional_flag("orphanDependents"), query.non_empty("propagationPolicy"))?;
            return Ok(Self {
                grace_period_seconds: query.integer("gracePeriodSeconds")?.map(non_negative_period),
                uid: None,
                resource_version: None,
                propagation,
                has_old_propagation: query.get("orphanDependents").is_some(),
                persistence: from_query,
            });
        }
        let body = decode_body::parse(request, ("v1", KIND))?.value;
        request.context.audit.note_body(&body);
        let mut options = Self::from_value(&body)?;
        if from_query == Persistence::DryRun {
            options.persistence = from_query;
        }
        Ok(options)
    }

    /// Reads the options from an object.
    ///
    /// # Errors
    /// As [`DeleteOptions::parse`].
    pub fn from_value(body: &Value) -> Result<Self, Status> {
        if !body.is_object() && !body.is_null() {
            return Err(Status::bad_request("DeleteOptions: the body is not an object"));
        }
        if body.get("kind").and_then(Value::as_str).is_some_and(|kind| !kind.is_empty() && kind != "DeleteOptions") {
            return Err(Status::bad_request(format!("expected DeleteOptions, got {}", body["kind"])));
        }
        let grace_period_seconds = match body.get("gracePeriodSeconds") {
            None | Some(Value::Null) => None,
            Some(value) => Some(value.as_i64().ok_or_else(|| malformed("gracePeriodSeconds"))?),
        };
        let orphan_dependents = match body.get("orphanDependents") {
            None | Some(Value::Null) => None,
            Some(value) => Some(value.as_bool().ok_or_else(|| malformed("orphanDependents"))?),
        };
        let policy = optional_text(body.get("propagationPolicy"), "propagationPolicy")?;
        let dry_run = body.get("dryRun").and_then(Value::as_array);
        Ok(Self {
            grace_period_seconds: grace_period_seconds.map(non_negative_period),
            uid: optional_text(body.pointer("/preconditions/uid"), "preconditions.uid")?,
            resource_version: optional_text(body.pointer("/preconditions/resourceVersion"), "preconditions.resourceVersion")?,
            propagation: propagation(orphan_dependents, policy.as_deref())?,
            has_old_propagation: orphan_dependents.is_some(),
            persistence: persistence(KIND, dry_run.into_iter().flatten().filter_map(Value::as_str))?,
        })
    }

    /// For webhooks and policies, without `dryRun`.
    fn to_json(&self) -> Value {
        let propagation = match self.propagation {
            Some(chosen) if self.has_old_propagation => ("orphanDependents", json!(chosen == Propagation::Orphan)),
            chosen => ("propagationPolicy", json!(chosen.map(|chosen| format!("{chosen:?}")))),
        };
        let fields = [
            ("gracePeriodSeconds", json!(self.grace_period_seconds)),
            ("preconditions.uid", json!(self.uid)),
            ("preconditions.resourceVersion", json!(self.resource_version)),
            propagation,
        ];
        let mut options = json!({});
        for (path, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
            options.set(path, value);
        }
        options
    }
}

/// Kubernetes replaces a negative grace period by the shortest one.
fn non_negative_period(seconds: i64) -> i64 {
    if seconds < 0 { 1 } else { seconds }
}

fn propagation(orphan_dependents: Option<bool>, policy: Option<&str>) -> Result<Option<Propagation>, Status> {
    match (orphan_dependents, policy) {
        (Some(_), Some(policy)) => {
            let why = "orphanDependents and deletionPropagation cannot be both set";
            Err(invalid_option(FieldError::invalid("propagationPolicy", policy, why)))
        }
        (Some(true), None) => Ok(Some(Propagation::Orphan)),
        (Some(false), None) => Ok(Some(Propagation::Background)),
        (None, None) => Ok(None),
        (None, Some("Orphan")) => Ok(Some(Propagation::Orphan)),
        (None, Some("Background")) => Ok(Some(Propagation::Background)),
        (None, Some("Foreground")) => Ok(Some(Propagation::Foreground)),
        (None, Some(other)) => {
            let supported = &["Foreground", "Background", "Orphan", "nil"];
            Err(invalid_option(FieldError::not_supported("propagationPolicy", other, supported)))
        }
    }
}

/// Deletes an object, or begins its deletion.
///
/// # Errors
/// 400, 404, 409 (a precondition failed), and errors of the store.
pub async fn delete(server: &ApiServer, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let options = DeleteOptions::parse(request)?;
    let WriteOutcome { effect, json, .. } = delete_object(Write::for_request(&server.writer, request)?, options).await?;
    if effect == Effect::Removed && !request.resource.policy.delete_returns_object {
        let object: Value = serde_json::from_slice(&json).unwrap_or_default();
        let mut details = json!({ "name": request.name, "kind": request.resource.plural, "uid": metadata::text(&object, "uid") });
        if !request.resource.group.is_empty() {
            details["group"] = json!(request.resource.group);
        }
        return Ok(success(200, Some(details)));
    }
    Ok(ApiResponse::object(200, &request.resource, json))
}

/// Deletes one object with these options.
///
/// # Errors
/// As [`delete`].
pub async fn delete_object(write: Write<'_>, options: DeleteOptions) -> Result<WriteOutcome, Status> {
    authorize_loop(&write, "delete", Part::Main).await?;
    Write { persistence: options.persistence, ..write }.run(&mut DeleteObject { options }).await
}

pub struct DeleteObject {
    pub options: DeleteOptions,
}

#[async_trait]
impl Modification for DeleteObject {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let target = &write.target;
        let resource = &target.resource;
        let current = current.ok_or_else(|| Status::not_found(resource, &target.name))?;
        check_preconditions(&self.options, target, current)?;
        write.admission().check_delete(&write.request())?;
        let mut extras = TransactionExtras::default();
        if let Some(request) = write.dynamic_request_for(Operation::Delete, Part::Main) {
            let dynamic = write.admission().dynamic();
            extras.compares.extend(dynamic.stale_rules_compare(&request));
            if dynamic.concerns(&request) {
                let is_of_collection = write.api_request.is_some_and(|request| request.name.is_none());
                let name = if is_of_collection { "" } else { request.name };
                let options = self.options.to_json();
                dynamic
                    .admit(&Request { name, options: Options::Fields(&options), ..request }, &mut Value::Null, &current.value)
                    .await?;
            }
        }
        let change = plan_deletion(resource, &current.value, &self.options, write.objects().now());
        if let PlannedChange::Remove(object) = &change {
            extras.extend(write.admission().release(&write.request(), object).await?);
        }
        Ok(Plan { change, extras, warnings: Vec::new() })
    }

    fn kind(&self) -> WriteKind {
        WriteKind::Delete
    }
}

fn check_preconditions(options: &DeleteOptions, target: &WriteTarget, current: &Current) -> Result<(), Status> {
    let actual = metadata::text(&current.value, "uid");
    if let Some(uid) = options.uid.as_deref().filter(|uid| *uid != actual) {
        let why = format!(
            "the UID in the precondition ({uid}) does not match the UID in record ({actual}). The object might have been deleted and then recreated"
        );
        return Err(Status::conflict(&target.resource, &target.name, &why));
    }
    let actual = current.revision.to_string();
    if let Some(revision) = options.resource_version.as_deref().filter(|revision| **revision != *actual) {
        let why = format!(
            "the ResourceVersion in the precondition ({revision}) does not match the ResourceVersion in record ({actual}). The object might have been modified"
        );
        return Err(Status::conflict(&target.resource, &target.name, &why));
    }
    Ok(())
}

/// Decides whether a delete removes the object, or only marks it. No I/O.
fn plan_deletion(resource: &Resource, object: &Value, options: &DeleteOptions, now: Timestamp) -> PlannedChange {
    let finalizers = finalizers_for(resource, object, options.propagation);
    let mut object = object.clone();
    metadata::set_finalizers(&mut object, finalizers);
    let running_seconds = metadata::deletion_grace_seconds(&object).unwrap_or(0);
    if metadata::is_being_deleted(&object) && running_seconds > 0 && options.grace_period_seconds.is_none() {
        // A second delete without a grace period does not change the grace period of the first one.
        return PlannedChange::Put(object);
    }
    if !metadata::is_being_deleted(&object) {
        resource.behaviour.begin_deletion(&mut object, now);
    }
    let deletion = resource.behaviour.deletion(&object, options.grace_period_seconds);
    let seconds = if let Deletion::Graceful { seconds } = deletion { seconds.max(0) } else { 0 };
    let has_finalizers = !metadata::finalizers(&object).is_empty() && !planted_bug!("delete/finalizers");
    if deletion == Deletion::Now && !has_finalizers {
        return PlannedChange::Remove(object);
    }
    if metadata::is_being_deleted(&object) {
        // The grace period of a running deletion can only be shortened.
        if seconds < running_seconds && options.grace_period_seconds.is_some() {
            shorten_grace_period(&mut object, running_seconds, seconds, now);
        }
    } else {
        metadata::mark_deleted(&mut object, now, seconds);
        if deletion == Deletion::Blocked {
            object.remove_at("metadata.deletionGracePeriodSeconds");
        }
        if let Some(generation) = object.at_mut("metadata.generation") {
            *generation = generation.int().saturating_add(1).into();
        }
    }
    // The response shows a pod as marked even if its grace period is zero.
    if deletion == (Deletion::Graceful { seconds: 0 }) && !has_finalizers {
        PlannedChange::Remove(object)
    } else {
        PlannedChange::Put(object)
    }
}

/// Sets a shorter grace period, counted from the beginning of the deletion.
fn shorten_grace_period(object: &mut Value, running_seconds: i64, seconds: i64, now: Timestamp) {
    let deadline = metadata::text(object, "deletionTimestamp").parse::<Timestamp>().unwrap_or(now);
    let begun = deadline.checked_sub(jiff::SignedDuration::from_secs(running_seconds)).unwrap_or(now);
    metadata::mark_deleted(object, begun, seconds);
}

/// The finalizers of the object after the delete. Two of them tell the garbage collector what to do with dependents.
fn finalizers_for(resource: &Resource, object: &Value, propagation: Option<Propagation>) -> Vec<String> {
    let present = metadata::finalizers(object);
    let has = |name: &str| present.contains(&name);
    let (orphan, foreground) = match propagation {
        Some(Propagation::Orphan) => (true, false),
        Some(Propagation::Foreground) => (false, true),
        Some(Propagation::Background) => (false, false),
        None if has(ORPHAN) || has(FOREGROUND) => (has(ORPHAN), has(FOREGROUND)),
        None => (resource.policy.delete_orphans, false),
    };
    let mut finalizers: Vec<String> =
        present.iter().filter(|name| **name != ORPHAN && **name != FOREGROUND).map(|name| (*name).to_owned()).collect();
    if orphan {
        finalizers.push(ORPHAN.to_owned());
    }
    if foreground {
        finalizers.push(FOREGROUND.to_owned());
    }
    finalizers
}

fn optional_text(value: Option<&Value>, what: &str) -> Result<Option<String>, Status> {
    match value {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text.clone())),
        Some(_) => Err(malformed(what)),
    }
}

fn malformed(what: &str) -> Status {
    Status::bad_request(format!("DeleteOptions: {what} has the wrong type"))
}

fn invalid_option(error: FieldError) -> Status {
    invalid_options(KIND, &[error])
}
