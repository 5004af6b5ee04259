//! `pods/binding` and `bindings`: a scheduler binds a pod to a node.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    builtin::pod::binding::{BindError, bind as bind_pod},
    names::BuiltIn,
    status::Status,
    validation::Findings,
};
use trireme_storage::planted_bug;

use crate::{
    ApiServer,
    admission::copy_topology_labels,
    http::{
        decode_body,
        request::ApiRequest,
        response::{ApiResponse, success},
    },
    objects::{metadata, target::Current},
    write::{Modification, Plan, PlanError, Write},
};

/// Binds a pod to the node in the body.
///
/// # Errors
/// 400, 404, 409 when the pod already has a node or is being deleted, 422, and errors of the store.
pub async fn bind(server: &ApiServer, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let mut write = Write::for_request(&server.writer, request)?;
    let mut binding = decode_body::document(request, "v1", "Binding")?;
    let given = metadata::name(&binding);
    if request.resource.is(BuiltIn::Bindings) {
        write.target.resource = server.objects.resource(BuiltIn::Pods).ok_or_else(Status::unknown_path)?.clone();
        write.target.name = given.to_owned();
    } else if !given.is_empty() && given != write.target.name {
        return Err(Status::bad_request("name in URL does not match name in Binding object"));
    }
    write.admit_document(&mut binding).await?;
    write.run(&mut Binding { binding }).await?;
    Ok(success(201, None))
}

struct Binding {
    binding: Value,
}

#[async_trait]
impl Modification for Binding {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let target = &write.target;
        let resource = &target.resource;
        let current = current.ok_or_else(|| Status::not_found(resource, &target.name))?;
        target.check_uid(&self.binding, current)?;
        let mut pod = current.value.clone();
        if planted_bug!("binding/twice") {
            pod["spec"]["nodeName"] = Value::Null;
        }
        bind_pod(&mut pod, &self.binding, write.objects().now()).map_err(|error| match error {
            BindError::Conflict(why) => Status {
                message: format!("Operation cannot be fulfilled on pods/binding {:?}: {why}", target.name),
                ..Status::conflict(resource, &target.name, &why)
            },
            BindError::Invalid(errors) => Status::invalid_kind("", "Binding", &target.name, &errors),
        })?;
        if write.admission().copies_topology_labels() {
            copy_topology_labels(write.objects(), &mut pod);
        }
        let findings = Findings::default();
        trireme_kinds::metadata::validate(resource, &findings.root(&pod), Some(&current.value));
        findings.into_result().map_err(|errors| Status::invalid(resource, &target.name, &errors))?;
        Ok(Plan::put(pod))
    }
}
