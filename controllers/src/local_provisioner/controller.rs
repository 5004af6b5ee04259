//! Watches claims and volumes, executes the provisioner's plans, and creates the default class.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use k8s_openapi::api::{core::v1::Node, storage::v1::StorageClass};
use kube::{Api, Client, api::PostParams};
use trireme_controlloop::{
    Change, ControllerError, Informer, Next, ObjectKey, Recorder, WorkQueue,
    error::{Doing, is_already_exists, is_invalid, is_not_found, message},
    meta::{annotation, is_deleting},
};
use trireme_placement::{
    local_volumes::PROVISIONER,
    volumes::{Claim, ClaimExt, ClassExt, PROVISIONED_BY, SELECTED_NODE, STORAGE_PROVISIONER, Volume, VolumeExt},
};

use super::plan;
use crate::{common::volume_step::VolumeStep, context::ControllerContext};

/// The controller's name in logs and events.
pub const NAME: &str = "local-volume-provisioner";

/// How often a claim without a volume is tried again: its class or a node may have appeared.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// A volume that waits for its node repeats its event, which would otherwise expire.
const EVENT_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Claim(ObjectKey),
    Volume(ObjectKey),
    DefaultClass,
}

struct Controller {
    client: Client,
    recorder: Recorder,
    queue: Arc<WorkQueue<Key>>,
    claims: Arc<Informer<Claim>>,
    volumes: Arc<Informer<Volume>>,
    classes: Arc<Informer<StorageClass>>,
    nodes: Arc<Informer<Node>>,
}

pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        recorder: context.recorder.clone(),
        queue: WorkQueue::new(NAME, context.seed),
        claims: context.informers.get(),
        volumes: context.informers.get(),
        classes: context.informers.get(),
        nodes: context.informers.get(),
    });
    if context.config.default_storage_class {
        controller.queue.add(Key::DefaultClass);
    }
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.claims, |controller, change| controller.queue.add(Key::Claim(ObjectKey::of(&**change.object()))))
        .on(&controller.volumes, Controller::volume_changed)
        .reads(&controller.classes)
        .reads(&controller.nodes)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

impl Controller {
    fn volume_changed(&self, change: &Change<Volume>) {
        self.queue.add(Key::Volume(ObjectKey::of(&**change.object())));
        if let Some(claim) = change.object().claim_key() {
            self.queue.add(Key::Claim(claim));
        }
    }

    async fn reconcile(&self, key: &Key) -> Result<Next, ControllerError> {
        let (result, action) = match key {
            Key::Claim(key) => (self.reconcile_claim(key).await, "provisioning or expanding a volume"),
            Key::Volume(key) => (self.reconcile_volume(&key.name).await, "reclaiming a volume"),
            Key::DefaultClass => (self.create_default_class().await, "creating the default StorageClass"),
        };
        match result {
            // The cache is behind.
            Err(error) if is_already_exists(&error) || is_not_found(&error) => Ok(Next::Retry),
            result => result.doing(|| action.to_owned()),
        }
    }

    fn own_volume(&self, name: &str) -> Option<Arc<Volume>> {
        let volume = self.volumes.get(&ObjectKey::new("", name));
        volume.filter(|volume| annotation(&volume.metadata, PROVISIONED_BY) == Some(PROVISIONER))
    }

    async fn reconcile_claim(&self, key: &ObjectKey) -> Result<Next, kube::Error> {
        let Some(claim) = self.claims.get(key) else { return Ok(Next::Done) };
        let execute = async |step: VolumeStep| step.execute(&self.client, &self.recorder, &*claim).await;
        if let Some(volume) = claim.volume_name() {
            execute(self.own_volume(volume).map(|volume| plan::expand(&claim, &volume)).unwrap_or_default()).await?;
            return Ok(Next::Done);
        }
        let is_asked = annotation(&claim.metadata, STORAGE_PROVISIONER) == Some(PROVISIONER) && !is_deleting(&claim.metadata);
        if !is_asked || self.own_volume(&plan::volume_name(&claim)).is_some() {
            return Ok(Next::Done);
        }
        match execute(self.plan_volume(&claim).unwrap_or_default()).await {
            Err(error) if is_invalid(&error) => execute(plan::fail(&claim, &message(&error))).await?,
            result => result?,
        }
        Ok(Next::After(RETRY_INTERVAL))
    }

    fn plan_volume(&self, claim: &Claim) -> Option<VolumeStep> {
        // The author of a claim can set its annotations, so the class decides.
        let class = self.classes.get(&ObjectKey::new("", claim.class()?)).filter(|class| class.provisioner == PROVISIONER)?;
        let node = match annotation(&claim.metadata, SELECTED_NODE) {
            Some(node) => self.nodes.get(&ObjectKey::new("", node)),
            None if class.waits_for_consumer() => return None,
            None => plan::choose_node(claim, &class, self.nodes.list()),
        };
        Some(plan::provision(claim, &class, node.as_deref()))
    }

    async fn reconcile_volume(&self, name: &str) -> Result<Next, kube::Error> {
        let Some(volume) = self.own_volume(name) else { return Ok(Next::Done) };
        let step = plan::reclaim(&volume);
        step.execute(&self.client, &self.recorder, &*volume).await?;
        Ok(if step.event.is_some() { Next::After(EVENT_INTERVAL) } else { Next::Done })
    }

    async fn create_default_class(&self) -> Result<Next, kube::Error> {
        let wanted = plan::default_class();
        if !self.classes.list().iter().any(|class| class.is_default() || class.metadata.name == wanted.metadata.name) {
            Api::all(self.client.clone()).create(&PostParams::default(), &wanted).await?;
        }
        Ok(Next::Done)
    }
}
