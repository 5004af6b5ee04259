//! Keeps a deleted VolumeAttributesClass while a claim or a volume names it.
//!
//! Watches VolumeAttributesClasses, PersistentVolumeClaims and PersistentVolumes. Owns the finalizer of the classes.

use std::sync::Arc;

use futures::future::BoxFuture;
use k8s_openapi::api::{
    core::v1::{PersistentVolume, PersistentVolumeClaim},
    storage::v1::VolumeAttributesClass,
};
use kube::{Api, Client, api::ListParams};
use trireme_controlloop::{ControllerError, Informer, Next, ObjectKey, WorkQueue, error::Doing};
use trireme_kinds::builtin::storage::protection::OF_ATTRIBUTES_CLASSES;

use super::finalizer::{is_held, release};
use crate::context::ControllerContext;

/// The controller's name in logs.
pub const NAME: &str = "volumeattributesclass-protection-controller";

struct Controller {
    client: Client,
    classes: Arc<Informer<VolumeAttributesClass>>,
    claims: Arc<Informer<PersistentVolumeClaim>>,
    volumes: Arc<Informer<PersistentVolume>>,
    queue: Arc<WorkQueue<ObjectKey>>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        classes: context.informers.get(),
        claims: context.informers.get(),
        volumes: context.informers.get(),
        queue: WorkQueue::new(NAME, context.seed),
    });
    context
        .control_loop(&controller, &controller.queue)
        .reconciles(&controller.classes)
        .on_later(&controller.claims, |controller, _| controller.queue_held_classes())
        .on_later(&controller.volumes, |controller, _| controller.queue_held_classes())
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn claim_names(claim: &PersistentVolumeClaim, class: &str) -> bool {
    let status = claim.status.as_ref();
    let names = [
        claim.spec.as_ref().and_then(|spec| spec.volume_attributes_class_name.as_deref()),
        status.and_then(|status| status.current_volume_attributes_class_name.as_deref()),
        status.and_then(|status| status.modify_volume_status.as_ref()?.target_volume_attributes_class_name.as_deref()),
    ];
    names.contains(&Some(class))
}

fn volume_names(volume: &PersistentVolume, class: &str) -> bool {
    volume.spec.as_ref().and_then(|spec| spec.volume_attributes_class_name.as_deref()) == Some(class)
}

impl Controller {
    fn queue_held_classes(&self) {
        for class in self.classes.list().iter().filter(|class| is_held(&***class, OF_ATTRIBUTES_CLASSES)) {
            self.queue.add(ObjectKey::of(&**class));
        }
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(class) = self.classes.get(key).filter(|class| is_held(&**class, OF_ATTRIBUTES_CLASSES)) else {
            return Ok(Next::Done);
        };
        let name = key.name.as_str();
        if self.claims.list().iter().any(|claim| claim_names(claim, name))
            || self.volumes.list().iter().any(|volume| volume_names(volume, name))
        {
            return Ok(Next::Done);
        }

        let all = ListParams::default();
        let claims =
            Api::<PersistentVolumeClaim>::all(self.client.clone()).list(&all).await.doing(|| "listing claims".to_owned())?;
        let volumes =
            Api::<PersistentVolume>::all(self.client.clone()).list(&all).await.doing(|| "listing volumes".to_owned())?;
        if claims.iter().any(|claim| claim_names(claim, name)) || volumes.iter().any(|volume| volume_names(volume, name)) {
            return Ok(Next::Retry);
        }
        release(&Api::all(self.client.clone()), &*class, OF_ATTRIBUTES_CLASSES).await?;
        Ok(Next::Done)
    }
}
