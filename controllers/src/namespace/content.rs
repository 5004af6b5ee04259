//! Deletes everything in a namespace and reports what remains.

use futures::future::join_all;
use kube::{
    Api, Client,
    api::{DeleteParams, DynamicObject, ListParams, ObjectMeta, PartialObjectMeta},
    core::Request,
};
use trireme_controlloop::{
    Lean,
    discovery::{Discovered, Discovery, Scope},
    error::{is_method_not_allowed, is_not_found, message},
    meta::is_deleting,
};

use super::deletion_report::DeletionReport;

const OBJECTS_PER_PAGE: u32 = 500;
const CONCURRENT_RESOURCES: usize = 16;

type MetadataApi = Api<Lean<PartialObjectMeta<DynamicObject>>>;

/// All that is kept of an object, because a namespace can hold most objects of the cluster.
struct ListedObject {
    name: String,
    is_deleting: bool,
    finalizers: Vec<String>,
}

impl ListedObject {
    fn of(metadata: ObjectMeta) -> Self {
        let is_deleting = is_deleting(&metadata);
        Self { name: metadata.name.unwrap_or_default(), is_deleting, finalizers: metadata.finalizers.unwrap_or_default() }
    }
}

/// Deletes everything in the namespace and counts what remains. Pods are deleted first, and other objects only when all pods are
/// gone: pods may need their Secrets, ConfigMaps and network policies until they have stopped.
pub async fn delete_all(client: &Client, namespace: &str, discovery: &Discovery) -> DeletionReport {
    let mut report = DeletionReport {
        discovery_failures: discovery.failures.iter().map(|(version, failure)| format!("{version}: {failure}")).collect(),
        ..DeletionReport::default()
    };
    let (pods, others): (Vec<&Discovered>, Vec<&Discovered>) = discovery
        .resources
        .iter()
        .filter(|found| found.scope == Scope::Namespaced && found.supports("delete") && found.supports("list"))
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
                report.add_remaining(found.name(), remaining.len(), remaining.into_iter().flat_map(|object| object.finalizers));
            }
            Err(failure) if is_method_not_allowed(&failure) => {}
            // The objects of a custom kind may still exist in another version.
            Err(failure) if is_not_found(&failure) => report.is_discovery_outdated = true,
            Err(failure) => report.failures.push(format!("{}: {}", found.name(), message(&failure))),
        }
    }
}

/// Returns the objects that remain.
async fn delete_resource(client: &Client, namespace: &str, found: &Discovered) -> Result<Vec<ListedObject>, kube::Error> {
    let api = MetadataApi::namespaced_with(client.clone(), namespace, &found.resource);
    let objects = list(&api).await?;
    if objects.iter().all(|object| object.is_deleting) {
        return Ok(objects);
    }
    delete_objects(&api, found, &objects).await?;
    list(&api).await
}

async fn delete_objects(api: &MetadataApi, found: &Discovered, objects: &[ListedObject]) -> Result<(), kube::Error> {
    if found.supports("deletecollection") {
        match delete_collection(api).await {
            Err(failure) if is_method_not_allowed(&failure) => {}
            outcome => return outcome,
        }
    }
    for object in objects {
        match api.delete(&object.name, &DeleteParams::background()).await {
            Err(failure) if !is_not_found(&failure) => return Err(failure),
            _ => {}
        }
    }
    Ok(())
}

/// Does not read the response, which has all deleted objects in one list.
async fn delete_collection(api: &MetadataApi) -> Result<(), kube::Error> {
    let request = Request::new(api.resource_url()).delete_collection(&DeleteParams::background(), &ListParams::default());
    api.clone().into_client().request_stream(request.map_err(kube::Error::BuildRequest)?).await.map(drop)
}

async fn list(api: &MetadataApi) -> Result<Vec<ListedObject>, kube::Error> {
    let mut objects = Vec::new();
    let mut parameters = ListParams::default().limit(OBJECTS_PER_PAGE);
    loop {
        let page = api.list(&parameters).await?;
        objects.extend(page.items.into_iter().map(|Lean(object)| ListedObject::of(object.metadata)));
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => parameters = parameters.continue_token(&token),
            None => return Ok(objects),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use kube::{client::Body, core::ApiResource};

    use super::*;

    #[tokio::test]
    async fn the_deleted_objects_are_not_decoded() {
        let server = tower::service_fn(async |_| Ok::<_, Infallible>(http::Response::new(Body::from(b"no JSON".to_vec()))));
        let pods = ApiResource::erase::<k8s_openapi::api::core::v1::Pod>(&());
        delete_collection(&MetadataApi::namespaced_with(Client::new(server, "default"), "large", &pods)).await.unwrap();
    }
}
