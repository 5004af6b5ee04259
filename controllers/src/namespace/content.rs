//! Deletes everything in a namespace and reports what remains.

use futures::future::join_all;
use kube::{
    Api, Client,
    api::{DeleteParams, DynamicObject, ListParams, PartialObjectMeta},
};
use trireme_controlloop::{
    discovery::{Discovered, Discovery, Scope},
    error::{is_method_not_allowed, is_not_found, message},
    meta::{is_deleting, name},
};

use super::deletion_report::DeletionReport;

const OBJECTS_PER_PAGE: u32 = 500;
const CONCURRENT_RESOURCES: usize = 16;

/// Deletes everything in the namespace and counts what remains. Pods are deleted first, and other objects only when all pods are
/// gone: pods may need their Secrets, ConfigMaps and network policies until they have stopped.
pub async fn delete_all(client: &Client, namespace: &str, discovery: &Discovery) -> DeletionReport {
    let mut report = DeletionReport {
        discovery_failures: discovery.failures.iter().map(|(version, failure)| format!("{version}: {failure}")).collect(),
        ..DeletionReport::default()
    };
    let deletable = |found: &&Discovered| found.scope == Scope::Namespaced && found.supports("delete") && found.supports("list");
    let (pods, others): (Vec<&Discovered>, Vec<&Discovered>) = discovery
        .resources
        .iter()
        .filter(deletable)
        // This group is another view of the core group's events.
        .filter(|found| found.resource.group != "events.k8s.io")
        .partition(|found| found.resource.group.is_empty() && found.resource.plural == "pods");
    delete_resources(client, namespace, &pods, &mut report).await;
    if report.remaining.is_empty() && report.failures.is_empty() {
        for resources in others.chunks(CONCURRENT_RESOURCES) {
            delete_resources(client, namespace, resources, &mut report).await;
        }
    }
    report
}

async fn delete_resources(client: &Client, namespace: &str, resources: &[&Discovered], report: &mut DeletionReport) {
    let outcomes = join_all(resources.iter().map(|found| delete_resource(client, namespace, found))).await;
    for (found, outcome) in resources.iter().zip(outcomes) {
        match outcome {
            Ok(remaining) => {
                let finalizers = remaining.iter().flat_map(|object| object.metadata.finalizers.clone().unwrap_or_default());
                report.add_remaining(found.name(), remaining.len(), finalizers);
            }
            Err(failure) if is_method_not_allowed(&failure) => {}
            // The objects of a custom kind may still exist in another version.
            Err(failure) if is_not_found(&failure) => report.is_discovery_outdated = true,
            Err(failure) => report.failures.push(format!("{}: {}", found.name(), message(&failure))),
        }
    }
}

/// Returns the objects that remain.
async fn delete_resource(
    client: &Client,
    namespace: &str,
    found: &Discovered,
) -> Result<Vec<PartialObjectMeta<DynamicObject>>, kube::Error> {
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), namespace, &found.resource);
    let objects = list(&api).await?;
    if objects.iter().all(|object| is_deleting(&object.metadata)) {
        return Ok(objects);
    }
    delete_objects(&api, found, &objects).await?;
    list(&api).await
}

async fn delete_objects(
    api: &Api<DynamicObject>,
    found: &Discovered,
    objects: &[PartialObjectMeta<DynamicObject>],
) -> Result<(), kube::Error> {
    let background = DeleteParams::background();
    let mut collectively = found.supports("deletecollection");
    if collectively && let Err(failure) = api.delete_collection(&background, &ListParams::default()).await {
        if !is_method_not_allowed(&failure) {
            return Err(failure);
        }
        collectively = false;
    }
    if !collectively {
        for object in objects {
            match api.delete(name(&object.metadata), &background).await {
                Err(failure) if !is_not_found(&failure) => return Err(failure),
                _ => {}
            }
        }
    }
    Ok(())
}

async fn list(api: &Api<DynamicObject>) -> Result<Vec<PartialObjectMeta<DynamicObject>>, kube::Error> {
    let mut objects = Vec::new();
    let mut parameters = ListParams::default().limit(OBJECTS_PER_PAGE);
    loop {
        let page = api.list_metadata(&parameters).await?;
        objects.extend(page.items);
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => parameters = parameters.continue_token(&token),
            None => return Ok(objects),
        }
    }
}
