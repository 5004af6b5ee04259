//! How many pods the owners of a budget's pods ask for. Percentages and `maxUnavailable` refer to that number.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use k8s_openapi::{
    api::{
        apps::v1::{Deployment, ReplicaSet, StatefulSet},
        core::v1::ReplicationController,
    },
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{
    Api, Client,
    core::{ApiResource, DynamicObject, GroupVersionKind},
};
use trireme_controlloop::{
    Informer, ObjectKey,
    discovery::group_of,
    error::{is_not_found, message},
    informer::Watched,
    meta::{controller_of, name, namespace, uid},
};
use trireme_kinds::registry::split_api_version;
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::names::is_dns1123_subdomain;

pub struct Owners {
    pub client: Client,
    pub deployments: Arc<Informer<Deployment>>,
    pub replica_sets: Arc<Informer<ReplicaSet>>,
    pub stateful_sets: Arc<Informer<StatefulSet>>,
    pub replication_controllers: Arc<Informer<ReplicationController>>,
}

pub struct Expected {
    pub pods: i32,
    /// No informer reports the changes of some owner.
    pub needs_polling: bool,
}

/// Why the number of expected pods is unknown. The text appears in the budget's condition.
#[derive(Debug, thiserror::Error)]
pub enum OwnerError {
    #[error("found no controllers for pod {pod:?}")]
    NotFound { pod: String },
    #[error("{plural}.{group} does not implement the scale subresource")]
    NotScalable { plural: String, group: String },
    #[error("{}", message(.0))]
    Api(kube::Error),
}

/// The UID and the replicas of an owner.
type OwnerScale = (String, i32);

impl Owners {
    /// Pods without an owner add nothing.
    pub async fn expected(&self, pods: &[Arc<PodSummary>]) -> Result<Expected, OwnerError> {
        let mut seen = HashSet::new();
        let mut scales = HashMap::new();
        let mut needs_polling = false;
        for pod in pods {
            let Some(owner) = controller_of(&pod.metadata).filter(|owner| seen.insert(&owner.uid)) else { continue };
            let mut scale = self.cached_scale(namespace(&pod.metadata), owner);
            if scale.is_none() {
                needs_polling = true;
                scale = self.read_scale(namespace(&pod.metadata), owner).await?;
            }
            let Some((owner_uid, replicas)) = scale else {
                return Err(OwnerError::NotFound { pod: name(&pod.metadata).to_owned() });
            };
            scales.insert(owner_uid, replicas);
        }
        Ok(Expected { pods: scales.into_values().fold(0, i32::saturating_add), needs_polling })
    }

    fn cached_scale(&self, namespace: &str, owner: &OwnerReference) -> Option<OwnerScale> {
        let replicas = match (group_of(&owner.api_version), owner.kind.as_str()) {
            ("", "ReplicationController") => find(&self.replication_controllers, namespace, owner)?.spec.as_ref()?.replicas,
            ("apps", "StatefulSet") => find(&self.stateful_sets, namespace, owner)?.spec.as_ref()?.replicas,
            ("apps", "Deployment") => find(&self.deployments, namespace, owner)?.spec.as_ref()?.replicas,
            ("apps", "ReplicaSet") => {
                let set = find(&self.replica_sets, namespace, owner)?;
                // During a rollout, the ReplicaSets together have more or fewer replicas than their Deployment.
                if let Some(parent) = controller_of(&set.metadata).filter(|parent| parent.kind == "Deployment") {
                    return self.cached_scale(namespace, parent);
                }
                set.spec.as_ref()?.replicas
            }
            _ => return None,
        };
        Some((owner.uid.clone(), replicas.unwrap_or(1)))
    }

    async fn read_scale(&self, namespace: &str, owner: &OwnerReference) -> Result<Option<OwnerScale>, OwnerError> {
        let (group, version) = split_api_version(&owner.api_version);
        // They become parts of a path, and nothing has checked them.
        if [group, version, &owner.name].iter().any(|part| !part.is_empty() && !is_dns1123_subdomain(part).is_empty()) {
            return Ok(None);
        }
        let list = match group {
            "" => self.client.list_core_api_resources(version).await,
            _ => self.client.list_api_group_resources(&owner.api_version).await,
        };
        let resources = list.map_err(OwnerError::Api)?.resources;
        let Some(found) = resources.iter().find(|it| it.kind == owner.kind && !it.name.contains('/')) else { return Ok(None) };
        let resource = ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, &owner.kind), &found.name);
        match Api::<DynamicObject>::namespaced_with(self.client.clone(), namespace, &resource).get_scale(&owner.name).await {
            Ok(scale) if uid(&scale.metadata) != owner.uid => Ok(None),
            Ok(scale) => Ok(Some((owner.uid.clone(), scale.spec.and_then(|spec| spec.replicas).unwrap_or(0).max(0)))),
            Err(failure) if !is_not_found(&failure) => Err(OwnerError::Api(failure)),
            Err(_) if resources.iter().any(|it| it.name.strip_suffix("/scale") == Some(&found.name)) => Ok(None),
            Err(_) => Err(OwnerError::NotScalable { plural: found.name.clone(), group: group.to_owned() }),
        }
    }
}

fn find<K: Watched>(cache: &Informer<K>, namespace: &str, owner: &OwnerReference) -> Option<Arc<K>> {
    cache.get(&ObjectKey::new(namespace, &owner.name)).filter(|found| uid(found.meta()) == owner.uid)
}
