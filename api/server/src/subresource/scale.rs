//! `scale`: the replica count of an object as an `autoscaling/v1` Scale.

use std::sync::LazyLock;

use async_trait::async_trait;
use serde_json::{Value, json};
use trireme_kinds::{
    registry::{Part, Resource, ScalePaths, split_api_version},
    status::Status,
    validation::Findings,
};
use trireme_schema::{
    json::Json,
    managed::{FieldManager, ReplicaPaths},
    normalize::normalize,
    parse::DEPTH_LIMIT,
    types::{self, Type},
};

use crate::{
    ApiServer,
    admission::dynamic::Operation,
    http::{decode_body, request::ApiRequest, response::ApiResponse},
    objects::{
        form,
        selector_text::selector_text,
        target::{Current, WriteTarget},
    },
    verbs::{create::check_namespace, patch::Patch, update::check_name},
    write::{Modification, Plan, PlanError, Write, phases::plan_update_with_managed_fields},
};

const API_VERSION: &str = "autoscaling/v1";
const KIND: &str = "Scale";
const REPLICAS: &str = "spec.replicas";
/// What a patch sees if a custom object has no replica count. In a Scale, a missing count means 0.
const UNSET_REPLICAS: i32 = i32::MIN;
static SCALE_TYPE: LazyLock<Type> = LazyLock::new(|| types::of_kind(API_VERSION, KIND).unwrap_or_default());

/// Returns the Scale of an object.
///
/// # Errors
/// 404 when the object does not exist, 500 when it has no replica count.
pub async fn get(server: &ApiServer, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let target = Write::for_request(&server.writer, request)?.target;
    let current = server.writer.read_linearizable(&target).await?.ok_or_else(|| target.not_found())?;
    let paths = paths_of(&target.resource)?;
    if !current.value.has(&paths.spec_replicas) {
        return Err(Status::internal_error(format!("the spec replicas field \".{}\" does not exist", paths.spec_replicas)));
    }
    Ok(ApiResponse::Value { code: 200, value: scale_of(paths, &current.value) })
}

/// Sets the replica count from the Scale in the body.
///
/// # Errors
/// 400, 404, 409, 422, and errors of the store.
pub async fn update(server: &ApiServer, request: &mut ApiRequest) -> Result<ApiResponse, Status> {
    write(server, Scaling::Replace(decode_body::document(request, API_VERSION, KIND)?), request).await
}

/// Patches the Scale.
///
/// # Errors
/// 400, 404, 409, 415, 422, and errors of the store.
pub async fn patch(server: &ApiServer, request: &mut ApiRequest) -> Result<ApiResponse, Status> {
    write(server, Scaling::Patch(Patch::read(request, Part::Main)?), request).await
}

async fn write(server: &ApiServer, mut scaling: Scaling, request: &mut ApiRequest) -> Result<ApiResponse, Status> {
    let outcome = Write::for_request(&server.writer, request)?.run(&mut scaling).await?;
    request.warnings.extend(outcome.warnings);
    Ok(ApiResponse::Value { code: 200, value: scale_of(paths_of(&request.resource)?, &form::parse(&outcome.json)?) })
}

enum Scaling {
    Replace(Value),
    Patch(Patch),
}

impl Scaling {
    /// The new Scale with its managed fields, and the warnings.
    fn change(&self, write: &Write<'_>, old: &Value) -> Result<(Value, Vec<String>), Status> {
        let manager = FieldManager {
            subresource: "scale",
            api_version: API_VERSION,
            kind: KIND,
            object_type: &SCALE_TYPE,
            reset_fields: &[],
            ..write.field_manager(Part::Main)
        };
        let decode = |scale: &mut Value| normalize(&SCALE_TYPE, scale);
        let (mut new, warnings) = match self {
            Self::Replace(scale) => (scale.clone(), Vec::new()),
            Self::Patch(Patch::Edit(edit)) => edit.patched(&SCALE_TYPE, old, decode)?,
            Self::Patch(Patch::Apply(apply)) => return apply.merge(&manager, Some(old), decode),
        };
        manager.update(Some(old), &mut new);
        Ok((new, warnings))
    }
}

#[async_trait]
impl Modification for Scaling {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let target = &write.target;
        let catalogue = write.objects().caches().catalogue();
        let current = current.ok_or_else(|| target.not_found())?;
        let paths = paths_of(&target.resource)?;
        let replica_paths = ReplicaPaths(|api_version: &str| {
            let (group, version) = split_api_version(api_version);
            let resource = catalogue.registry.get(group, version, &target.resource.plural).unwrap_or(&target.resource);
            paths_of(resource).ok().map(|paths| paths.spec_replicas.as_str())
        });
        let mut old = scale_of(paths, &current.value);
        if !current.value.has(&paths.spec_replicas) {
            old.set(REPLICAS, UNSET_REPLICAS);
        }
        replica_paths.copy_owners_to_scale(&current.value, &mut old);
        let (mut scale, warnings) = self.change(write, &old)?;
        let dynamic = write.admission().dynamic();
        let request = write.dynamic_request(Operation::Update);
        let stale_rules_compare = request.as_ref().and_then(|request| dynamic.stale_rules_compare(request));
        let request = request.filter(|request| dynamic.concerns(request));
        if let Some(request) = &request {
            Box::pin(dynamic.mutate_fully(request, &mut scale, &old)).await?;
        }
        check(&mut scale, target, paths)?;
        target.check_uid(&scale, current)?;

        let mut new = current.value.clone();
        new.set(&paths.spec_replicas, scale.at(REPLICAS).int());
        for precondition in ["metadata.uid", "metadata.resourceVersion"] {
            new.copy_from(&scale, precondition);
        }
        if let Some(request) = &request {
            Box::pin(dynamic.validate(request, &scale_of(paths, &new), &scale_of(paths, &current.value))).await?;
        }
        replica_paths.copy_owners_from_scale(&scale, &mut new);
        let mut plan = plan_update_with_managed_fields(write, new, current, Part::Main).await?;
        plan.extras.compares.extend(stale_rules_compare);
        plan.warnings.extend(warnings);
        Ok(plan)
    }
}

fn check(scale: &mut Value, target: &WriteTarget, paths: &ScalePaths) -> Result<(), Status> {
    check_namespace(scale, target.namespace.as_deref())?;
    check_name(scale, &target.name)?;
    let findings = Findings::default();
    if !target.resource.is_custom() {
        trireme_kinds::metadata::validate_content(&findings.root(scale).at("metadata"));
        findings.root(scale).at(REPLICAS).non_negative();
    } else if scale.at(REPLICAS) == UNSET_REPLICAS {
        return Err(Status::bad_request(format!("the spec replicas field \".{}\" cannot be empty", paths.spec_replicas)));
    }
    findings.into_result().map(drop).map_err(|errors| Status::invalid_kind("autoscaling", KIND, &target.name, &errors))
}

/// A CRD can name a path of any depth, and a write would create it.
fn paths_of(resource: &Resource) -> Result<&ScalePaths, Status> {
    match &resource.scale {
        Some(paths) if paths.spec_replicas.split('.').count() < DEPTH_LIMIT => Ok(paths),
        _ => Err(Status::unknown_path()),
    }
}

fn scale_of(paths: &ScalePaths, object: &Value) -> Value {
    let status = json!({ "replicas": object.at(&paths.status_replicas).int() });
    let mut scale = json!({ "kind": KIND, "apiVersion": API_VERSION, "spec": {}, "status": status });
    for field in ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"] {
        scale["metadata"].copy_from(&object["metadata"], field);
    }
    let selector = paths.selector.as_ref().map(|path| selector_text(object.at(path)));
    for (path, value) in [(REPLICAS, json!(object.at(&paths.spec_replicas).int())), ("status.selector", json!(selector))] {
        if !value.is_zero() {
            scale.set(path, value);
        }
    }
    scale
}
