//! The phases of a create or an update, in Kubernetes' order. They are the same for built-in and custom kinds:
//!
//! decode and default (by the verb) → managed fields → mutating admission → prepare → validate → allocate → validating admission,
//! with quota last → one transaction ([`Write::run`]).

use serde_json::Value;
use trireme_kinds::{
    registry::{Context, Deletion, Part, Resource},
    status::Status,
    validation::Findings,
};
use trireme_schema::managed::restore_times_if_unchanged;

use super::loop_permissions::authorize_loop;
use crate::{
    admission::{Draft, Plugin, dynamic::Operation},
    objects::{
        metadata,
        target::{Current, WriteTarget},
    },
    write::{Plan, PlanError, PlannedChange, Write},
};

/// Plans the creation of a decoded object.
///
/// # Errors
/// 403, 404 (no such namespace) or 422.
pub async fn plan_create(write: &Write<'_>, mut object: Value) -> Result<Plan, PlanError> {
    // The server drops these, so the client must not own them.
    metadata::fields_mut(&mut object).retain(|name, _| name != "deletionTimestamp" && name != "deletionGracePeriodSeconds");
    write.update_managed_fields(Part::Main, None, &mut object).await?;
    plan_create_with_managed_fields(write, object).await
}

/// [`plan_create`] for an object whose managed fields are up to date.
pub async fn plan_create_with_managed_fields(write: &Write<'_>, mut object: Value) -> Result<Plan, PlanError> {
    let Write { writer, target, .. } = write;
    if write.admission().provisions_namespaces() {
        Box::pin(write.provision_namespace()).await?;
    }
    let has_generated_name = metadata::name(&object).is_empty();
    metadata::fill_new(&mut object, target.namespace.as_deref(), &target.name, writer.objects.new_uid(), writer.objects.now());
    let mut draft = Draft { has_generated_name, ..Draft::new(object, None, Part::Main) };
    draft.dynamic_request = write.dynamic_request_for(Operation::Create, Part::Main);
    mutate_prepare_validate(write, &mut draft).await?;
    write.admission().allocate_and_validate(&write.request(), &mut draft).await?;
    Ok(Plan { change: PlannedChange::Put(draft.object), extras: draft.extras, warnings: draft.warnings })
}

/// Plans the replacement of `current` by a decoded object. Removes an object that is being deleted when the update removes its
/// last finalizer.
///
/// # Errors
/// 400, 403, 409 or 422.
pub async fn plan_update(write: &Write<'_>, mut new: Value, current: &Current, part: Part) -> Result<Plan, PlanError> {
    write.update_managed_fields(part, Some(&current.value), &mut new).await?;
    plan_update_with_managed_fields(write, new, current, part).await
}

/// [`plan_update`] for an object whose managed fields are up to date.
pub async fn plan_update_with_managed_fields(
    write: &Write<'_>,
    mut new: Value,
    current: &Current,
    part: Part,
) -> Result<Plan, PlanError> {
    let old = &current.value;
    check_version(&write.target, &new, current)?;
    metadata::carry_over(&mut new, old);
    let mut draft = Draft::new(new, Some(old), part);
    draft.dynamic_request = write.dynamic_request_for(Operation::Update, part);
    mutate_prepare_validate(write, &mut draft).await?;
    if completes_deletion(&write.target.resource, &draft.object) {
        write.admission().dynamic().review(&write.request(), &mut draft).await?;
        // The old object has the allocated values. Those in the update may be false.
        let mut extras = write.admission().release(&write.request(), old).await?;
        // These comparisons make the write fail if it was admitted without a webhook or a policy that this master has not seen
        // yet.
        extras.compares.append(&mut draft.extras.compares);
        return Ok(Plan { change: PlannedChange::Remove(draft.object), extras, warnings: draft.warnings });
    }
    write.admission().allocate_and_validate(&write.request(), &mut draft).await?;
    restore_times_if_unchanged(old, &mut draft.object);
    Ok(Plan { change: PlannedChange::Put(draft.object), extras: draft.extras, warnings: draft.warnings })
}

/// Runs mutating admission, and then lets the kind prepare and validate the object.
async fn mutate_prepare_validate(write: &Write<'_>, draft: &mut Draft<'_>) -> Result<(), PlanError> {
    authorize_loop(write, if draft.old.is_some() { "update" } else { "create" }, draft.part).await?;
    write.admission().mutate(&write.request(), draft).await?;
    draft.warnings.extend(trireme_kinds::metadata::drop_repeated_owners(&mut draft.object));
    let resource = &write.target.resource;
    let context = context(write, draft.part);
    resource.behaviour.prepare(&mut draft.object, draft.old, &context);
    let findings = Findings::default();
    trireme_kinds::metadata::validate(resource, &findings.root(&draft.object), draft.old);
    resource.behaviour.validate(&findings.root(&draft.object), draft.old, &context);
    draft.warnings.extend(findings.into_result().map_err(|errors| Status::invalid(resource, &write.target.name, &errors))?);
    Ok(())
}

/// What the rules of a kind know about this write.
pub fn context<'a>(write: &'a Write<'_>, part: Part) -> Context<'a> {
    Context {
        part,
        api_version: &write.target.resource.api_version,
        now: write.writer.objects.now(),
        gates: write.objects().feature_gates(),
        user: &write.context.user.name,
        groups: &write.context.user.groups,
    }
}

/// Checks the resourceVersion in the update, if it has one.
fn check_version(target: &WriteTarget, new: &Value, current: &Current) -> Result<(), Status> {
    let given = metadata::text(new, "resourceVersion");
    if !given.is_empty() {
        let is_number = given.parse::<u64>().is_ok();
        if !is_number {
            return Err(Status::bad_request(format!("invalid resource version \"{given}\": it is not a number")));
        }
        // As in Kubernetes, "0" stands for any version.
        if given != "0" && given != current.revision.to_string() {
            return Err(Status::stale(&target.resource, &target.name));
        }
    }
    Ok(())
}

/// Whether an object is being deleted and nothing prevents its removal.
fn completes_deletion(resource: &Resource, object: &Value) -> bool {
    metadata::is_being_deleted(object)
        && metadata::finalizers(object).is_empty()
        && metadata::deletion_grace_seconds(object).unwrap_or(0) == 0
        && resource.behaviour.deletion(object, Some(0)) != Deletion::Blocked
}
