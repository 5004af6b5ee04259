//! Keeps a deleted PersistentVolume until the binding controller has released it.
//!
//! Watches PersistentVolumes. Owns their finalizer.

use std::sync::Arc;

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::Api;
use trireme_controlloop::{ControllerError, Informer, Next, ObjectKey, WorkQueue};
use trireme_kinds::builtin::storage::protection::OF_VOLUMES;

use super::finalizer::{is_held, release};
use crate::context::ControllerContext;

/// The controller's name in logs.
pub const NAME: &str = "persistentvolume-protection-controller";

struct Controller {
    api: Api<PersistentVolume>,
    volumes: Arc<Informer<PersistentVolume>>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller { api: Api::all(context.client.clone()), volumes: context.informers.get() });
    context
        .control_loop(&controller, &WorkQueue::new(NAME, context.seed))
        .reconciles(&controller.volumes)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(volume) = self.volumes.get(key) else { return Ok(Next::Done) };
        let is_bound = volume.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Bound");
        if is_held(&*volume, OF_VOLUMES) && !is_bound {
            release(&self.api, &*volume, OF_VOLUMES).await?;
        }
        Ok(Next::Done)
    }
}
