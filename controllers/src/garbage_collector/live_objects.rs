//! Live reads and writes of objects of any kind.

use std::collections::{HashSet, VecDeque};

use k8s_openapi::{
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{
    Api, Client,
    api::{DeleteParams, DynamicObject, Patch, PatchParams, Preconditions, PropagationPolicy},
    core::ApiResource,
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_controlloop::{
    ControllerError,
    discovery::{Discovery, Scope, group_of},
    error::{Doing, is_not_found},
};

use super::graph::Identity;

/// How many kinds that are no longer served are remembered.
const FORMER_KINDS_LIMIT: usize = 1024;

/// Accesses objects through the API server, by what discovery has found.
pub struct LiveObjects {
    pub client: Client,
    discovery: Mutex<Discovery>,
    /// The resources that are no longer served, the latest first.
    former: Mutex<Discovery>,
    /// By name, the latest first.
    deleted_crds: Mutex<VecDeque<String>>,
}

impl LiveObjects {
    pub fn new(client: Client) -> Self {
        Self { client, discovery: Mutex::default(), former: Mutex::default(), deleted_crds: Mutex::default() }
    }

    /// Stores the result of a discovery. Keeps the resources of API groups that could not be read.
    pub fn update_discovery(&self, mut found: Discovery) {
        let mut known = self.discovery.lock();
        let mut former = self.former.lock();
        let served: HashSet<(&str, &str)> = found.resources.iter().map(|it| (&*it.resource.group, &*it.resource.kind)).collect();
        known.resources.retain(|old| !served.contains(&(&*old.resource.group, &*old.resource.kind)));
        for missing in known.resources.drain(..) {
            if found.failures.iter().any(|(version, _)| group_of(version) == missing.resource.group) {
                found.resources.push(missing);
            } else {
                former.resources.insert(0, missing);
            }
        }
        former.resources.truncate(FORMER_KINDS_LIMIT);
        *known = found;
    }

    pub fn note_deleted_crd(&self, name: &str) {
        let mut names = self.deleted_crds.lock();
        names.push_front(name.to_owned());
        names.truncate(FORMER_KINDS_LIMIT);
    }

    /// Whether a kind was a custom one whose CRD is gone. Its objects went with it, but cannot be looked up to confirm that.
    pub async fn is_kind_deleted(&self, api_version: &str, kind: &str) -> Result<bool, ControllerError> {
        let name = self.former.lock().of_kind(api_version, kind).map(|former| former.name());
        let name = name.filter(|name| self.deleted_crds.lock().contains(name));
        let Some(name) = name else { return Ok(false) };
        if self.resource(api_version, kind).is_ok() {
            return Ok(false);
        }
        let found = Api::<CustomResourceDefinition>::all(self.client.clone()).get_metadata_opt(&name).await;
        Ok(found.doing(|| format!("reading the CRD {name}"))?.is_none())
    }

    /// The resource of a kind, and its scope. An unknown kind is an error and does not mean that the object is gone: the resource
    /// may be served again, or only its API group may be unreachable.
    pub fn resource(&self, api_version: &str, kind: &str) -> Result<(ApiResource, Scope), ControllerError> {
        let discovery = self.discovery.lock();
        let found = discovery.of_kind(api_version, kind);
        let found =
            found.ok_or_else(|| ControllerError::NotReady(format!("no resource is known for {kind} in {api_version}")))?;
        Ok((found.resource.clone(), found.scope))
    }

    fn api(&self, identity: &Identity) -> Result<Api<DynamicObject>, ControllerError> {
        let (resource, scope) = self.resource(&identity.api_version, &identity.kind)?;
        Ok(match scope {
            Scope::Namespaced => Api::namespaced_with(self.client.clone(), &identity.namespace, &resource),
            Scope::Cluster => Api::all_with(self.client.clone(), &resource),
        })
    }

    /// The metadata of the object that has this name now; `None` if there is none. It may have another UID.
    pub async fn metadata(&self, identity: &Identity) -> Result<Option<ObjectMeta>, ControllerError> {
        match self.api(identity)?.get_metadata(&identity.name).await {
            Err(failure) if is_gone(&failure) => Ok(None),
            Err(failure) if is_not_found(&failure) => {
                Err(ControllerError::NotReady(format!("{} is no longer served at its previous path", identity.kind)))
            }
            found => found.map(|object| Some(object.metadata)).doing(|| format!("reading {} {}", identity.kind, identity.name)),
        }
    }

    /// Deletes exactly the object that was read as `latest`: no other object with its name, and not if it has changed since.
    pub async fn delete(
        &self,
        identity: &Identity,
        latest: &ObjectMeta,
        policy: PropagationPolicy,
    ) -> Result<(), ControllerError> {
        let unchanged = Preconditions { uid: Some(identity.uid.clone()), resource_version: latest.resource_version.clone() };
        let parameters = DeleteParams { propagation_policy: Some(policy), ..DeleteParams::default() }.preconditions(unchanged);
        match self.api(identity)?.delete(&identity.name, &parameters).await {
            Err(failure) if is_gone(&failure) => Ok(()),
            outcome => outcome.map(drop).doing(|| format!("deleting {} {}", identity.kind, identity.name)),
        }
    }

    /// Replaces the owner references of the object that was read as `latest`.
    pub async fn set_owners(
        &self,
        identity: &Identity,
        latest: &ObjectMeta,
        owners: &[OwnerReference],
    ) -> Result<(), ControllerError> {
        self.patch_metadata(identity, latest, "ownerReferences", json!(owners)).await
    }

    /// Removes a finalizer if the object is still the same one and has it.
    pub async fn remove_finalizer(&self, identity: &Identity, finalizer: &str) -> Result<(), ControllerError> {
        let Some(latest) = self.metadata(identity).await?.filter(|latest| latest.uid.as_ref() == Some(&identity.uid)) else {
            return Ok(());
        };
        let before = latest.finalizers.clone().unwrap_or_default();
        let after: Vec<&String> = before.iter().filter(|name| *name != finalizer).collect();
        if after.len() == before.len() {
            return Ok(());
        }
        self.patch_metadata(identity, &latest, "finalizers", json!(after)).await
    }

    /// Uses a merge patch, because it works for every kind, also custom resources. The resourceVersion protects changes of other
    /// clients.
    async fn patch_metadata(
        &self,
        identity: &Identity,
        latest: &ObjectMeta,
        field: &str,
        value: Value,
    ) -> Result<(), ControllerError> {
        let patch = json!({"metadata": {"uid": identity.uid, "resourceVersion": latest.resource_version, field: value}});
        match self.api(identity)?.patch_metadata(&identity.name, &PatchParams::default(), &Patch::Merge(patch)).await {
            Err(failure) if is_gone(&failure) => Ok(()),
            outcome => outcome.map(drop).doing(|| format!("changing {field} of {} {}", identity.kind, identity.name)),
        }
    }
}

/// A 404 that names no object only says that the path is unknown. The object may exist in another version.
fn is_gone(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 404 && status.details.iter().any(|details| !details.name.is_empty()))
}
