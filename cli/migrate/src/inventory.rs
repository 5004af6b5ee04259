//! Which resources a cluster has at one revision, and how many objects each of them has.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use trireme_kinds::{
    custom,
    names::BuiltIn,
    registry::{Registry, Resource, split_api_version},
};
use trireme_schema::json::Json;

use crate::{old_cluster::OldCluster, pages::Pages};

const CONCURRENT_REQUESTS: usize = 8;
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";

/// All objects of one resource, in one version.
#[derive(Clone)]
pub struct Collection {
    pub api_version: String,
    pub kind: String,
    pub plural: String,
    /// `None` if the new cluster does not serve the resource.
    pub resource: Option<Arc<Resource>>,
}

impl Collection {
    fn of(resource: &Arc<Resource>) -> Self {
        Self {
            api_version: resource.api_version.clone(),
            kind: resource.kind.clone(),
            plural: resource.plural.clone(),
            resource: Some(Arc::clone(resource)),
        }
    }

    pub fn path(&self) -> String {
        format!("{}/{}", version_path(&self.api_version), self.plural)
    }

    /// `pods` or `deployments.apps`.
    pub fn name(&self) -> String {
        match split_api_version(&self.api_version) {
            ("", _) => self.plural.clone(),
            (group, _) => format!("{}.{group}", self.plural),
        }
    }

    pub fn is(&self, name: BuiltIn) -> bool {
        self.resource.as_ref().is_some_and(|resource| resource.is(name))
    }
}

pub struct Inventory {
    pub revision: u64,
    pub collections: Vec<Collection>,
    /// The CRDs that serve no version. They may have objects, but no client can read those.
    pub unserved_crds: Vec<String>,
}

/// What the first object of each collection tells.
pub struct Estimate {
    pub objects: u64,
    /// Events may be in an etcd of their own, whose revision can be higher than the main etcd's revision.
    pub highest_revision: u64,
}

impl Inventory {
    /// Leaves out aggregated APIs, because their servers store their objects.
    pub async fn take(cluster: &OldCluster, registry: &Registry) -> Result<Self> {
        let revision =
            revision_of(&cluster.get("/api/v1/namespaces?limit=1").await?).context("the list has no resource version")?;
        let mut inventory = Self { revision, collections: Vec::new(), unserved_crds: Vec::new() };
        let crds = Pages::new(cluster, CRDS, Some(revision)).all_items().await.context("cannot list the CRDs")?;
        let crd_names: BTreeSet<&str> = crds.iter().map(|crd| crd.at("metadata.name").text()).collect();
        let mut built_in = discover(cluster, registry).await?;
        built_in.retain(|collection| !crd_names.contains(collection.name().as_str()));
        inventory.add_built_in(built_in);
        for crd in &crds {
            inventory.add_custom(crd);
        }
        Ok(inventory)
    }

    /// Keeps one version of each resource: the first one that the new cluster serves, if there is one.
    fn add_built_in(&mut self, all_versions: Vec<Collection>) {
        let mut by_name: BTreeMap<String, Collection> = BTreeMap::new();
        for collection in all_versions {
            let chosen = by_name.entry(collection.name()).or_insert_with(|| collection.clone());
            if chosen.resource.is_none() && collection.resource.is_some() {
                *chosen = collection;
            }
        }
        // Two groups serve the same Events.
        let mut segments = BTreeSet::new();
        for collection in by_name.into_values() {
            let storage = collection.resource.as_ref().and_then(|resource| resource.storage.as_ref());
            if storage.is_none_or(|storage| segments.insert(storage.segment.clone())) {
                self.collections.push(collection);
            }
        }
    }

    /// The storage version is preferred, because reading it needs no conversion webhook unless some objects are older.
    fn add_custom(&mut self, crd: &Value) {
        let Some(versions) = custom::versions(crd) else { return };
        let stored = versions.served.iter().find(|served| served.version == versions.stored.version);
        match stored.or(versions.served.first()) {
            Some(resource) => self.collections.push(Collection::of(resource)),
            None => self.unserved_crds.push(crd.at("metadata.name").text().to_owned()),
        }
    }

    /// A collection that cannot be listed counts as empty here. Reading it reports the error.
    pub async fn estimate(&self, cluster: &OldCluster) -> Estimate {
        let paths: Vec<String> = self.collections.iter().map(|collection| format!("{}?limit=1", collection.path())).collect();
        let mut lists = stream::iter(paths).map(|path| async move { cluster.get(&path).await }).buffered(CONCURRENT_REQUESTS);
        let mut estimate = Estimate { objects: 0, highest_revision: self.revision };
        while let Some(list) = lists.next().await {
            let Ok(list) = list else { continue };
            estimate.objects += list["items"].items().len() as u64 + list.at("metadata.remainingItemCount").int().unsigned_abs();
            estimate.highest_revision = estimate.highest_revision.max(revision_of(&list).unwrap_or(0));
        }
        estimate
    }
}

fn revision_of(list: &Value) -> Option<u64> {
    list.at("metadata.resourceVersion").text().parse().ok()
}

fn version_path(api_version: &str) -> String {
    if api_version == "v1" { "/api/v1".to_owned() } else { format!("/apis/{api_version}") }
}

/// Every version of every resource that the API server stores itself, with the preferred versions first.
async fn discover(cluster: &OldCluster, registry: &Registry) -> Result<Vec<Collection>> {
    let mut aggregated = BTreeSet::new();
    for service in cluster.get(API_SERVICES).await?["items"].items() {
        if service.has("spec.service") {
            aggregated.insert(format!("{}/{}", service.at("spec.group").text(), service.at("spec.version").text()));
        }
    }
    let mut api_versions = vec!["v1".to_owned()];
    for group in cluster.get("/apis").await?["groups"].items() {
        api_versions.extend(group["versions"].items().iter().map(|version| version["groupVersion"].text().to_owned()));
    }
    api_versions.retain(|api_version| !aggregated.contains(api_version));
    let requests = stream::iter(api_versions).map(|api_version| discover_version(cluster, registry, api_version));
    requests.buffered(CONCURRENT_REQUESTS).try_concat().await
}

async fn discover_version(cluster: &OldCluster, registry: &Registry, api_version: String) -> Result<Vec<Collection>> {
    let (group, version) = split_api_version(&api_version);
    // The last CRD of a group may have been deleted a moment ago.
    let discovered = cluster.get_optional(&version_path(&api_version)).await?.unwrap_or_default();
    let mut collections = Vec::new();
    for resource in discovered["resources"].items() {
        // Resources that are computed, such as ComponentStatuses, cannot be watched.
        let is_stored = resource["verbs"].texts().any(|verb| verb == "watch");
        let plural = resource["name"].text();
        if is_stored && !plural.contains('/') {
            collections.push(Collection {
                api_version: api_version.clone(),
                kind: resource["kind"].text().to_owned(),
                plural: plural.to_owned(),
                resource: registry.get(group, version, plural).cloned(),
            });
        }
    }
    Ok(collections)
}
