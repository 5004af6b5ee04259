//! Discovery: lists all resources of the API server, for the garbage collector and the namespace controller.

use std::collections::HashSet;

use futures::future::join_all;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{APIGroup, APIResource, APIResourceList};
use kube::{Client, core::ApiResource};

use crate::error::{ControllerError, Doing};

const CONCURRENT_READS: usize = 16;

/// A resource in the most preferred version of its group that has it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Discovered {
    pub resource: ApiResource,
    pub scope: Scope,
    pub verbs: Vec<String>,
}

/// Whether a resource is namespaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scope {
    Namespaced,
    Cluster,
}

impl Discovered {
    /// The plural and the group: `pods.` or `deployments.apps`.
    pub fn name(&self) -> String {
        format!("{}.{}", self.resource.plural, self.resource.group)
    }

    pub fn supports(&self, verb: &str) -> bool {
        self.verbs.iter().any(|supported| supported == verb)
    }
}

/// The result of discovery. It lists the groups that failed, so that callers can distinguish a missing resource from an unknown
/// one.
#[derive(Clone, Debug, Default)]
pub struct Discovery {
    pub resources: Vec<Discovered>,
    /// Each failed `group/version` with its error.
    pub failures: Vec<(String, String)>,
}

impl Discovery {
    /// The resource of a kind. Only the group of `api_version` matters, not the version.
    pub fn of_kind(&self, api_version: &str, kind: &str) -> Option<&Discovered> {
        let group = group_of(api_version);
        self.resources.iter().find(|found| found.resource.group == group && found.resource.kind == kind)
    }
}

/// The group of an `apiVersion`: empty for `v1`.
pub fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

/// Reads the discovery documents. Fails only if the core resources or the list of groups cannot be read.
pub async fn discover(client: &Client) -> Result<Discovery, ControllerError> {
    let discovery = read_documents(client).await?;
    // A version fails if its last custom kind is removed between two requests.
    if discovery.failures.is_empty() { Ok(discovery) } else { read_documents(client).await }
}

async fn read_documents(client: &Client) -> Result<Discovery, ControllerError> {
    let core = client.list_core_api_resources("v1").await.doing(|| "reading the core resources".into())?;
    let groups = client.list_api_groups().await.doing(|| "reading the API groups".into())?;
    let mut discovery = Discovery { resources: resources_of(&core), failures: Vec::new() };
    // Not every version of a group has all its resources.
    let versions: Vec<String> = groups.groups.into_iter().flat_map(versions_by_preference).collect();
    let mut seen = HashSet::new();
    for versions in versions.chunks(CONCURRENT_READS) {
        let lists = join_all(versions.iter().map(|version| client.list_api_group_resources(version))).await;
        for (version, list) in versions.iter().zip(lists) {
            match list {
                Ok(list) => discovery.resources.extend(resources_of(&list).into_iter().filter(|found| seen.insert(found.name()))),
                Err(failure) => discovery.failures.push((version.clone(), failure.to_string())),
            }
        }
    }
    Ok(discovery)
}

fn versions_by_preference(mut group: APIGroup) -> impl Iterator<Item = String> {
    group.versions.sort_by_key(|version| Some(version) != group.preferred_version.as_ref());
    group.versions.into_iter().map(|version| version.group_version)
}

/// The resources of one list, without sub-resources.
fn resources_of(list: &APIResourceList) -> Vec<Discovered> {
    list.resources
        .iter()
        .filter(|resource| !resource.name.contains('/'))
        .map(|resource| discovered(&list.group_version, resource))
        .collect()
}

fn discovered(group_version: &str, resource: &APIResource) -> Discovered {
    let (group, version) = group_version.split_once('/').unwrap_or(("", group_version));
    Discovered {
        resource: ApiResource {
            group: group.to_owned(),
            version: version.to_owned(),
            api_version: group_version.to_owned(),
            kind: resource.kind.clone(),
            plural: resource.name.clone(),
        },
        scope: if resource.namespaced { Scope::Namespaced } else { Scope::Cluster },
        verbs: resource.verbs.clone(),
    }
}
