//! Starts fenced machines again, for providers with `fencing.powerOn`.

use std::{collections::HashMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Node;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use trireme_controlloop::{EventKind, meta::name, queue::back_off};

use crate::{
    context::Cloud,
    objects::fenced_by,
    plugin::messages::{Operation, Request},
};

const FIRST_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);

/// Each machine is started once for each time that it was fenced. A new leader repeats the call, which does no harm.
#[derive(Default)]
pub struct Restarts {
    by_node: HashMap<String, AbortOnDropHandle<()>>,
}

impl Restarts {
    /// Whether the node's machine has yet to be started.
    pub fn is_needed(&self, cloud: &Cloud, node: &Node) -> bool {
        let Some(provider) = fenced_by(node) else { return false };
        let is_wanted =
            cloud.provider(provider).is_some_and(|it| it.spec.fencing.as_ref().is_some_and(|fencing| fencing.power_on));
        let is_offered = cloud.registry.get(provider).is_some_and(|connected| connected.offers(Operation::PowerOn));
        is_wanted && is_offered && !self.by_node.contains_key(name(&node.metadata))
    }

    /// The node's pods must have been deleted. Otherwise the machine would run them again.
    pub fn start(&mut self, cloud: &Arc<Cloud>, node: &Arc<Node>) {
        let task = tokio::spawn(power_on(cloud.clone(), node.clone()));
        self.by_node.insert(name(&node.metadata).to_owned(), AbortOnDropHandle::new(task));
    }

    pub fn forget_all_but(&mut self, fenced: &[&str]) {
        self.by_node.retain(|node, _| fenced.contains(&node.as_str()));
    }
}

async fn power_on(cloud: Arc<Cloud>, node: Arc<Node>) {
    for failures in 0.. {
        let Some(connected) = fenced_by(&node).and_then(|provider| cloud.registry.get(provider)) else { return };
        match connected.plugin.call(Operation::PowerOn, Request::about_node(&node)).await {
            Ok(_) => {
                return cloud.recorder.event(&*node, EventKind::Normal, "PoweredOn", "The fenced machine has been started again");
            }
            Err(error) => cloud.recorder.event(&*node, EventKind::Warning, "PowerOnFailed", error.to_string()),
        }
        sleep(back_off(failures, FIRST_RETRY_DELAY, MAX_RETRY_DELAY)).await;
    }
}
