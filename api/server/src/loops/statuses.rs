//! The statuses of the objects that configure the API server: APIServices, FlowSchemas and ValidatingAdmissionPolicies.

use serde_json::{Value, json};
use trireme_kinds::{builtin::admission::type_checking, conditions::set_condition, names::BuiltIn, registry::Part};
use trireme_schema::json::Json;

use super::{changes::Changes, edits::edit_all};
use crate::{ApiServer, caller::context::RequestContext, objects::metadata};

/// The condition `Available`, by the probes of this master.
pub async fn of_api_services(server: &ApiServer, context: &RequestContext) {
    let Some(cache) = server.objects.cache_of(BuiltIn::ApiServices) else { return };
    let services = &server.aggregation.services;
    let mut changes = services.subscribe();
    let change = |api: &mut Value| {
        let remotes = services.current();
        let probed = remotes.named(metadata::name(api)).filter(|remote| remote.link.spec == api["spec"]);
        let condition = match probed.and_then(|remote| remote.findings.availability.as_ref()) {
            _ if !api.has("spec.service") => ["True", "Local", "Local APIServices are always available"],
            _ if services.is_builtin(api.at("spec.group").text()) => {
                ["False", "BuiltInGroup", "the masters serve this group themselves; only the metrics groups can be replaced"]
            }
            Some(Ok(())) => ["True", "Passed", "all checks passed"],
            Some(Err(why)) => ["False", why.reason, &why.message],
            None => return,
        };
        set_condition(api, "Available", condition, server.objects.now());
    };
    loop {
        changes.mark_unchanged();
        if edit_all(server, context, &cache, Part::Status, &change).await {
            // The server owns the sender.
            let _ = changes.changed().await;
        }
    }
}

/// The condition `Dangling`.
pub async fn of_flow_schemas(server: &ApiServer, context: &RequestContext) {
    let Some(schemas) = server.objects.cache_of(BuiltIn::FlowSchemas) else { return };
    let Some(levels) = server.objects.cache_of(BuiltIn::PriorityLevelConfigurations) else { return };
    let change = |schema: &mut Value| {
        let name = schema.at("spec.priorityLevelConfiguration.name").text();
        let (status, reason, ending) = match levels.object(name) {
            Some(_) => ("False", "Found", "and it exists"),
            None => ("True", "NotFound", "but there is no such object"),
        };
        let message = format!("This FlowSchema references the PriorityLevelConfiguration object named {name:?} {ending}");
        set_condition(schema, "Dangling", [status, reason, &message], server.objects.now());
    };
    let mut of_schemas = Changes::all(schemas.clone());
    let mut of_levels = Changes::all(levels.clone());
    loop {
        tokio::select! {
            () = of_schemas.wait() => {}
            () = of_levels.wait() => {}
        }
        while !edit_all(server, context, &schemas, Part::Status, &change).await {}
    }
}

/// The warnings of the type checker. As in Kubernetes, they describe the time when the spec was written.
pub async fn of_policies(server: &ApiServer, context: &RequestContext) {
    let Some(cache) = server.objects.cache_of(BuiltIn::ValidatingAdmissionPolicies) else { return };
    let context = &context.for_loop("validatingadmissionpolicy-status-controller");
    let change = |policy: &mut Value| {
        let generation = policy.at("metadata.generation").int();
        if policy.at("status.observedGeneration").int() < generation {
            let warnings = type_checking::warnings(&policy["spec"], &server.objects.caches().catalogue().registry);
            policy.set("status.observedGeneration", generation);
            policy.set("status.typeChecking", json!({ "expressionWarnings": warnings }));
        }
    };
    let mut changes = Changes::all(cache.clone());
    loop {
        changes.wait().await;
        while !edit_all(server, context, &cache, Part::Status, &change).await {}
    }
}
