//! Moves the pods of a node to others, as `kubectl drain` does.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::{
    Api, Client, ResourceExt,
    api::{EvictParams, ListParams},
};
use tokio::time::{Instant, sleep};
use trireme_controlloop::{
    ObjectKey,
    error::{is_not_found, message},
    meta::{controller_of, is_deleting},
};
use trireme_placement::nodes::is_ready;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Does nothing for a node that is not ready, because its pods would never confirm their end.
pub async fn drain(client: &Client, name: &str, limit: Duration) -> Result<()> {
    let nodes: Api<Node> = Api::all(client.clone());
    if !nodes.get_opt(name).await?.as_ref().is_some_and(is_ready) {
        return Ok(());
    }
    if let Some(pod) = movable_pods(client, name).await?.iter().find(|pod| controller_of(&pod.metadata).is_none()) {
        return Err(anyhow!("nothing would replace the pod {}; delete it, or add --force", ObjectKey::of(pod)));
    }
    nodes.cordon(name).await?;
    let deadline = Instant::now() + limit;
    loop {
        let pods = movable_pods(client, name).await?;
        let Some(first) = pods.first() else { return Ok(()) };
        let mut obstacle = format!("the pod {} has not terminated", ObjectKey::of(first));
        for pod in pods.iter().filter(|pod| !is_deleting(&pod.metadata)) {
            let api: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
            match api.evict(&pod.name_any(), &EvictParams::default()).await {
                Err(error) if !is_not_found(&error) => obstacle = format!("{}: {}", ObjectKey::of(pod), message(&error)),
                _ => {}
            }
        }
        ensure!(Instant::now() < deadline, "{obstacle}; run this again, add --force, or run `kubectl uncordon {name}`");
        sleep(POLL_INTERVAL).await;
    }
}

/// All but those that have ended, and those that belong to the node itself.
async fn movable_pods(client: &Client, node: &str) -> Result<Vec<Pod>> {
    let selected = ListParams::default().fields(&format!("spec.nodeName={node},status.phase!=Succeeded,status.phase!=Failed"));
    let mut pods = Api::<Pod>::all(client.clone()).list(&selected).await?.items;
    pods.retain(|pod| controller_of(&pod.metadata).is_none_or(|owner| !["DaemonSet", "Node"].contains(&owner.kind.as_str())));
    Ok(pods)
}
