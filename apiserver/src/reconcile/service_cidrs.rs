//! Reports whether a ServiceCIDR is in use for new addresses, and keeps a deleted one while Services depend on it.

use std::time::Duration;

use serde_json::Value;
use trireme_kinds::{conditions::set_condition, registry::Part, status::Status};
use trireme_schema::json::Json;

use super::changes::Changes;
use crate::{
    ApiServer,
    admission::service::ranges::{allocated_addresses, open_ranges},
    context::RequestContext,
    metadata,
    service_cidr::ServiceCidr,
    write::{Target, Write},
};

const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";
/// After an error, and while a deletion waits for Services.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const READY: [&str; 3] = ["True", "", "Kubernetes Service CIDR is ready"];
const TERMINATING: [&str; 3] = [
    "False",
    "Terminating",
    "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR",
];

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let context = &context.for_loop("service-cidrs-controller");
    let Some(resource) = server.builtin.get("networking.k8s.io", "v1", "servicecidrs") else { return };
    let Some(mut changes) = server.caches.get(resource).map(Changes::of) else { return };
    let mut must_retry = false;
    loop {
        tokio::select! {
            () = changes.wait() => {}
            () = tokio::time::sleep(RETRY_DELAY), if must_retry => {}
        }
        must_retry = false;
        for object in changes.objects().values().map(|cached| cached.value()).collect::<Vec<_>>() {
            let target = Target { resource: resource.clone(), namespace: None, name: metadata::name(&object).to_owned() };
            match reconcile(&Write::own(server, context, target), &object).await {
                Ok(()) => must_retry |= metadata::is_being_deleted(&object),
                Err(error) if error.reason == "NotFound" => {}
                Err(error) => {
                    tracing::warn!(error = error.message, "failed to update a ServiceCIDR; retrying");
                    must_retry = true;
                }
            }
        }
    }
}

async fn reconcile(write: &Write<'_>, object: &Value) -> Result<(), Status> {
    let is_deleted = metadata::is_being_deleted(object);
    let is_needed = !is_deleted || has_dependent_addresses(write.server, object).await?;
    let (mut wanted, mut finalizers) = (object.clone(), metadata::finalizers(object));
    match finalizers.iter().position(|name| *name == FINALIZER) {
        None if !is_deleted => finalizers.push(FINALIZER),
        Some(position) if !is_needed => _ = finalizers.remove(position),
        _ => set_condition(&mut wanted, "Ready", if is_deleted { TERMINATING } else { READY }, write.server.clock.now()),
    }
    metadata::set_finalizers(&mut wanted, finalizers.into_iter().map(str::to_owned).collect());
    if wanted == *object {
        return Ok(());
    }
    // Each write wakes the loop for the next step. So does a change that the cache did not have yet.
    let part = if wanted["status"] == object["status"] { Part::Main } else { Part::Status };
    let replace = |stored: &mut Value| {
        if stored.at("metadata.resourceVersion") == object.at("metadata.resourceVersion") {
            stored.clone_from(&wanted);
        }
    };
    write.edit(part, &replace).await
}

/// Whether a Service has an address that only ranges in deletion cover. No such address is allocated after the deletion has begun.
async fn has_dependent_addresses(server: &ApiServer, object: &Value) -> Result<bool, Status> {
    let own: Vec<ServiceCidr> = object.at("spec.cidrs").texts().filter_map(ServiceCidr::of_any_size).collect();
    let others = open_ranges(server);
    Ok(allocated_addresses(server).await?.into_iter().any(|(address, _)| {
        own.iter().any(|range| range.contains(address)) && !others.iter().any(|range| range.addresses.contains(address))
    }))
}
