//! The leader's part of self-fencing: it waits until a node must have stopped its stateful pods, and then tells the cluster.
//! [`trireme_placement::self_fencing`] has the protocol.

use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use tokio::time::{sleep, timeout};
use trireme_controlloop::{EventKind, meta::name};
use trireme_placement::self_fencing::{SelfFencing, taint_time};

use super::power_off::NotOff;
use crate::{
    context::Cloud,
    node_edits::{add_taint, out_of_service},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// After this, the operator is told that the peers do not confirm.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(20);

/// `node` has the fencing taint. Does nothing if the node loses that taint or its annotation meanwhile, because it may have
/// renewed its lease then. A new leader waits for the whole time again.
pub async fn attempt(cloud: &Cloud, node: &Node) -> Result<(), NotOff> {
    let node_name = name(&node.metadata);
    let Some(fencing) = SelfFencing::of(node) else { return Ok(()) };
    let confirmation = async {
        while !fencing.is_confirmed(node, |peer| SelfFencing::of(&*cloud.node(peer)?)) {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(CONFIRMATION_TIMEOUT, confirmation).await.is_err() {
        return Err(NotOff::Unconfirmed(Vec::from_iter(fencing.peers).join(", ")));
    }
    sleep(fencing.release_delay()).await;
    loop {
        let Some(current) = cloud.node(node_name) else { return Ok(()) };
        if taint_time(&current) != taint_time(node) || SelfFencing::of(&current).as_ref() != Some(&fencing) {
            return Ok(());
        }
        match add_taint(&cloud.config.client, &current, out_of_service()).await {
            Ok(()) => break,
            Err(error) => tracing::debug!(node = node_name, %error, "failed to taint a node; retrying"),
        }
        sleep(POLL_INTERVAL).await;
    }
    tracing::info!(node = node_name, "the node's lease has ended; its pods and volumes will move");
    let message = "The node has stopped its stateful pods. They and their volumes will move to other nodes";
    cloud.recorder.event(node, EventKind::Normal, "Fenced", message);
    Ok(())
}
