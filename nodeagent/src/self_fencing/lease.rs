//! Renews the self-fencing lease, and keeps the Node's annotation up to date.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Node;
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use serde_json::json;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until, timeout},
};
use trireme_controlloop::{Lean, error::is_conflict};
use trireme_placement::self_fencing::{ANNOTATION, SelfFencing, taint_time};

use super::peers;
use crate::{
    context::AgentContext,
    fence::{Fence, WatchdogError},
};

const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// After this, the peers are asked.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Without a lease there is no hurry, and a slow master must get its time.
const REQUEST_TIMEOUT_WITHOUT_LEASE: Duration = Duration::from_secs(30);

struct Renewer<'a> {
    agent: &'a AgentContext,
    fence: &'a Fence,
    /// The resourceVersion of the Node when it was last read.
    version: Option<String>,
    /// Every list of peers that the leader may find in the annotation. There are several after a write without a response.
    peer_lists: BTreeSet<BTreeSet<String>>,
}

/// Returns only if the watchdog cannot be used.
pub async fn keep_renewing(agent: &AgentContext, fence: &Fence) -> WatchdogError {
    let has_taint_changed = Arc::new(Notify::new());
    let notify = Arc::clone(&has_taint_changed);
    fence.config.nodes.on_later_change_of(|node| taint_time(node).cloned(), move || notify.notify_one());
    let mut renewer = Renewer { agent, fence, version: None, peer_lists: BTreeSet::new() };
    loop {
        let next_renewal = Instant::now() + RENEW_INTERVAL;
        if let Err(failure) = renewer.renew().await {
            return failure;
        }
        tokio::select! {
            () = sleep_until(next_renewal) => {}
            () = has_taint_changed.notified() => {}
        }
    }
}

impl Renewer<'_> {
    async fn renew(&mut self) -> Result<(), WatchdogError> {
        let asked_at = Instant::now();
        let limit = if self.fence.holds_lease() { REQUEST_TIMEOUT } else { REQUEST_TIMEOUT_WITHOUT_LEASE };
        let Ok(Ok(node)) = timeout(limit, read_own_node(self.agent)).await else {
            self.renew_with_peers().await;
            return Ok(());
        };
        let stored = SelfFencing::of(&node);
        if node.metadata.resource_version != self.version {
            // An earlier write can no longer succeed.
            self.version.clone_from(&node.metadata.resource_version);
            self.peer_lists = [stored.clone().unwrap_or_default().peers].into();
        }
        if taint_time(&node).is_some() {
            return Ok(());
        }
        self.fence.renew(asked_at);
        self.fence.open_watchdog()?;
        self.update_annotation(&node, stored).await;
        Ok(())
    }

    async fn renew_with_peers(&self) {
        let asked_at = Instant::now();
        for peer_list in &self.peer_lists {
            if !peers::see_no_taint(&self.fence.config, peer_list, &self.agent.config.name).await {
                return;
            }
        }
        if self.fence.lease_end().is_some() {
            self.fence.renew(asked_at);
        }
    }

    async fn update_annotation(&mut self, node: &Node, stored: Option<SelfFencing>) {
        let all_nodes = self.fence.config.nodes.list();
        if all_nodes.is_empty() {
            return;
        }
        let wanted = SelfFencing {
            stops_within_seconds: self.fence.stops_within().as_secs().try_into().unwrap_or(u32::MAX),
            peers: peers::choose(node, &all_nodes),
            seen_taints: peers::seen_taints(&self.agent.config.name, &all_nodes),
        };
        if stored.as_ref() == Some(&wanted) {
            return;
        }
        self.peer_lists.insert(wanted.peers.clone());
        match timeout(REQUEST_TIMEOUT, write_annotation(self.agent, node, Some(&wanted))).await {
            Ok(Ok(())) => {}
            failed => tracing::debug!(error = ?failed.map(Result::err), "failed to annotate the Node for self-fencing; retrying"),
        }
    }
}

/// Removes the annotation, unless the leader already relies on it. Returns whether it is gone.
pub async fn withdraw(agent: &AgentContext) -> bool {
    let removing = async {
        loop {
            let Ok(node) = read_own_node(agent).await else { return false };
            if taint_time(&node).is_some() {
                return false;
            }
            match write_annotation(agent, &node, None).await {
                Err(error) if is_conflict(&error) => {}
                written => return written.is_ok(),
            }
        }
    };
    timeout(REQUEST_TIMEOUT, removing).await.unwrap_or(false)
}

/// The read is linearizable, so it shows any taint that the leader had set before.
async fn read_own_node(agent: &AgentContext) -> kube::Result<Node> {
    let Lean(node) = Api::<Lean<Node>>::all(agent.client.clone()).get(&agent.config.name).await?;
    Ok(node)
}

/// Fails if the Node has changed since it was read, for example by getting the taint.
async fn write_annotation(agent: &AgentContext, node: &Node, value: Option<&SelfFencing>) -> kube::Result<()> {
    let annotations = json!({ ANNOTATION: value.map(|value| json!(value).to_string()) });
    let patch = json!({ "metadata": { "resourceVersion": node.metadata.resource_version, "annotations": annotations } });
    let nodes: Api<Lean<Node>> = Api::all(agent.client.clone());
    nodes.patch(&agent.config.name, &PatchParams::default(), &Patch::Merge(patch)).await.map(drop)
}
