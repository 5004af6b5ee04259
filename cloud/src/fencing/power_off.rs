//! One attempt to power a node off, and to tell the cluster that it is.

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::api::core::v1::Node;
use trireme_controlloop::{ControllerError, EventKind, meta::name};

use super::limits::{Obstacle, check_quorum};
use crate::{
    context::Cloud,
    node_edits::{add_taint, out_of_service},
    objects::fenced_by,
    plugin::{Plugin, PluginError, messages::Request},
};

#[derive(Debug, thiserror::Error)]
pub enum NotOff {
    #[error("the plugin says that it is still on")]
    StillOn,
    #[error("too few of its peers ({0}) have confirmed that they no longer renew its lease")]
    Unconfirmed(String),
    #[error(transparent)]
    Plugin(#[from] PluginError),
    #[error(transparent)]
    Limit(#[from] Obstacle),
    #[error(transparent)]
    Api(#[from] ControllerError),
}

/// Checks that a majority of the voters respond and run on machines that stay on when `node` is powered off.
/// `also_fenced` has the nodes whose taint the cache may not show yet.
pub async fn keeps_quorum(cloud: &Cloud, node: &Node, also_fenced: &[Arc<Node>]) -> Result<(), Obstacle> {
    let masters = &cloud.config.masters;
    let voters = masters.voters();
    if !voters.iter().any(|voter| voter.runs_on(node)) {
        return Ok(());
    }
    let mut off = cloud.nodes.list();
    off.retain(|other| fenced_by(other).is_some());
    let remaining =
        voters.iter().filter(|voter| !voter.runs_on(node) && !off.iter().chain(also_fenced).any(|other| voter.runs_on(other)));
    let reachable = join_all(remaining.map(|voter| masters.answers(&voter.name))).await;
    check_quorum(reachable.into_iter().filter(|is_reachable| *is_reachable).count(), voters.len())
}

/// `node` is the Node as it was before the call. If it changes meanwhile, the machine may run again, and the taint is refused.
pub async fn attempt(cloud: &Cloud, plugin: &Plugin, node: &Node) -> Result<(), NotOff> {
    let name = name(&node.metadata);
    keeps_quorum(cloud, node, &[]).await?;
    let response = plugin.power_off(Request::about_node(node)).await;
    if !cloud.config.skips_confirmation && !response? {
        return Err(NotOff::StillOn);
    }
    add_taint(&cloud.config.client, node, out_of_service()).await?;
    tracing::info!(node = name, "the node is off; its pods and volumes will move");
    cloud.recorder.event(node, EventKind::Normal, "Fenced", "The machine is off. Its pods and volumes will move to other nodes");
    Ok(())
}
