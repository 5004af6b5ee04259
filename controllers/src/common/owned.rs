//! The writes of a controller to objects that it builds as JSON. A cache that is behind gives [`Next::Retry`], and no error.

use kube::{
    Api, Resource,
    api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions},
    core::Request,
};
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use trireme_controlloop::{
    ControllerError, Next, ObjectKey,
    error::{Doing, is_already_exists, is_conflict, is_not_found},
    informer::Watched,
    meta::name,
};

/// `object` needs no `apiVersion` and `kind`.
pub async fn create<K: Watched>(api: &Api<K>, mut object: Value) -> Result<Next, ControllerError> {
    object["apiVersion"] = K::api_version(&()).into();
    object["kind"] = K::kind(&()).into();
    let request = Request::new(api.resource_url()).create(&PostParams::default(), object.to_string().into_bytes());
    let created = match request {
        Ok(request) => api.clone().into_client().request::<IgnoredAny>(request).await.map(drop),
        Err(error) => Err(kube::Error::BuildRequest(error)),
    };
    outcome(created).doing(|| format!("creating the {} {}", K::kind(&()), object["metadata"]["name"]))
}

/// Applies a merge patch, unless the object has changed since it was `cached`.
pub async fn merge<K: Watched>(api: &Api<K>, cached: &K, mut patch: Value) -> Result<Next, ControllerError> {
    patch["metadata"]["resourceVersion"] = json!(cached.meta().resource_version);
    let patched = api.patch(name(cached.meta()), &PatchParams::default(), &Patch::Merge(patch)).await;
    outcome(patched.map(drop)).doing(|| describe("changing", cached))
}

/// Deletes the object, unless another one has taken its name.
pub async fn delete<K: Watched>(api: &Api<K>, cached: &K) -> Result<Next, ControllerError> {
    let params = DeleteParams::default().preconditions(Preconditions { uid: cached.meta().uid.clone(), resource_version: None });
    outcome(api.delete(name(cached.meta()), &params).await.map(drop)).doing(|| describe("deleting", cached))
}

pub fn outcome(written: Result<(), kube::Error>) -> Result<Next, kube::Error> {
    match written {
        Ok(()) => Ok(Next::Done),
        Err(error) if is_conflict(&error) || is_already_exists(&error) || is_not_found(&error) => Ok(Next::Retry),
        Err(error) => Err(error),
    }
}

fn describe<K: Resource<DynamicType = ()>>(action: &str, object: &K) -> String {
    format!("{action} the {} {}", K::kind(&()), ObjectKey::of(object))
}
