//! What the three controllers do with their finalizer.

use kube::{Api, ResourceExt, api::PostParams};
use serde::Serialize;
use trireme_controlloop::{
    ControllerError,
    error::{Doing, is_not_found},
    informer::Watched,
    meta::is_deleting,
};

/// Whether the object is deleted, and still has the finalizer.
pub fn is_held(object: &impl Watched, finalizer: &str) -> bool {
    is_deleting(object.meta()) && object.finalizers().iter().any(|name| name == finalizer)
}

/// Fails if the object has changed since it was read: its name may belong to a new object by now.
pub async fn release<K: Watched + Serialize>(api: &Api<K>, object: &K, finalizer: &str) -> Result<(), ControllerError> {
    let mut released = object.clone();
    released.finalizers_mut().retain(|name| name != finalizer);
    let name = object.name_any();
    match api.replace(&name, &PostParams::default(), &released).await {
        Err(failure) if is_not_found(&failure) => Ok(()),
        outcome => outcome.map(drop).doing(|| format!("removing {finalizer} from {name}")),
    }
}
