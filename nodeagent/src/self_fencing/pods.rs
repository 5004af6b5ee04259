//! Which pods depend on the self-fencing lease, and when they may start.

use std::time::Duration;

use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use kube::Api;
use tokio::time::sleep;
use trireme_controlloop::{
    ObjectKey,
    meta::{controller_of, namespace},
};
use trireme_placement::{
    local_volumes::is_local,
    pod_summary::PodSummary,
    single_writer::{must_not_run_twice, names_shared_storage},
    volumes::ClaimExt,
};

use crate::{context::AgentContext, fence::Fence, pod::model};

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Whether the pod must never run on two nodes at once, so that this node must stop it when it loses its lease.
///
/// A node cannot read Deployments, so it does not know about the `Recreate` strategy. The pod of a DaemonSet is exempt: it is
/// never started on another node, and it may be the driver that unmounts the volumes.
fn needs_fencing(pod: &Pod) -> bool {
    let is_of_daemon_set = controller_of(&pod.metadata).is_some_and(|owner| owner.kind == "DaemonSet");
    !is_of_daemon_set && !model::has_ended(pod) && must_not_run_twice(&PodSummary::of(pod), None)
}

/// Puts a pod under the fence that an earlier agent has started, and that may be running.
pub fn adopt(agent: &AgentContext, pod: &Pod) {
    if let Some(fence) = &agent.fence
        && needs_fencing(pod)
    {
        fence.guard(model::uid(pod));
    }
}

/// Returns when the pod may start its containers. A pod that needs fencing waits until the node holds its lease, and until the
/// API confirms that the pod still exists. If the API does not have the pod, this never returns, so the caller must cancel it.
pub async fn wait_for_fencing_lease(agent: &AgentContext, pod: &Pod) {
    let Some(fence) = &agent.fence else { return };
    if !needs_fencing(pod) {
        return;
    }
    fence.wait_for_lease().await;
    fence.guard(model::uid(pod));
    loop {
        match check_with_api(agent, fence, pod).await {
            Ok(true) => return,
            Ok(false) => std::future::pending().await,
            Err(error) => tracing::debug!(%error, "failed to check a pod with state before its start; retrying"),
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Returns whether the pod still exists. The watch of a node that was cut off may still deliver a pod that the leader has
/// deleted.
async fn check_with_api(agent: &AgentContext, fence: &Fence, pod: &Pod) -> kube::Result<bool> {
    let key = ObjectKey::of(pod);
    let stored = Api::<Pod>::namespaced(agent.client.clone(), &key.namespace).get_opt(&key.name).await?;
    if stored.is_none_or(|stored| stored.metadata.uid != pod.metadata.uid) {
        return Ok(false);
    }
    if has_only_local_volumes(agent, pod).await? {
        fence.exempt(model::uid(pod));
    }
    Ok(true)
}

/// Such a pod cannot run on another node, so stopping it would help nobody.
async fn has_only_local_volumes(agent: &AgentContext, pod: &Pod) -> kube::Result<bool> {
    let summary = PodSummary::of(pod);
    let pod_key = ObjectKey::of(pod);
    let claim_keys: Vec<ObjectKey> =
        summary.spec.iter().flat_map(|spec| &spec.claims.0).map(|claim| claim.key(&pod_key.namespace, &pod_key.name)).collect();
    if claim_keys.is_empty() || names_shared_storage(&summary) {
        return Ok(false);
    }
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(agent.client.clone(), namespace(&pod.metadata));
    let volumes: Api<PersistentVolume> = Api::all(agent.client.clone());
    for key in claim_keys {
        let claim = claims.get_opt(&key.name).await?;
        let Some(volume_name) = claim.as_ref().and_then(|claim| claim.volume_name()) else { return Ok(false) };
        if !volumes.get_opt(volume_name).await?.is_some_and(|volume| is_local(&volume)) {
            return Ok(false);
        }
    }
    Ok(true)
}
