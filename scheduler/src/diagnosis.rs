//! Why no node fits a pod, in Kubernetes' words.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use trireme_controlloop::ObjectKey;

use crate::{
    devices::demand::DeviceObstacle,
    node::NodeIndex,
    rejection::{Plugin, Rejection, RejectionCode},
    volumes::error::PvcError,
};

/// For how many nodes each reason applies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReasonCounts(BTreeMap<Cow<'static, str>, usize>);

impl ReasonCounts {
    pub fn add(&mut self, reason: impl Into<Cow<'static, str>>, nodes: usize) {
        if nodes > 0 {
            *self.0.entry(reason.into()).or_default() += nodes;
        }
    }

    /// Removes one node.
    pub fn remove(&mut self, reason: &str) {
        if let Some((reason, nodes)) = self.0.remove_entry(reason) {
            self.add(reason, nodes - 1);
        }
    }

    /// The message for a cluster with `nodes` nodes, such as `0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were
    /// unschedulable.`
    pub fn message(&self, nodes: usize) -> String {
        // As in Kubernetes, the order includes the counts at the start of the texts.
        let mut texts: Vec<String> = self.0.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
        texts.sort_unstable();
        let list = if texts.is_empty() { String::new() } else { format!(" {}.", texts.join(", ")) };
        format!("0/{nodes} nodes are available:{list}")
    }
}

/// The result of filtering when no node passed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnosis {
    pub nodes: usize,
    pub reasons: ReasonCounts,
    /// Replaces `reasons` if the pod's claims rule out all nodes.
    claim_obstacle: Option<String>,
    /// The filters that rejected nodes. Another attempt makes sense after an event that may change their result.
    pub plugins: BTreeSet<Plugin>,
    /// Nodes that may fit once other pods are preempted. Empty for a pod with a ranking, which knows them itself.
    pub preemptible: Vec<NodeIndex>,
    /// Set if the pod's ResourceClaims rule out all nodes.
    pub device_obstacle: Option<Box<DeviceObstacle>>,
    /// An allocated claim that keeps the pod from a node, and that no other pod uses.
    pub claim_to_deallocate: Option<Box<ObjectKey>>,
}

impl Diagnosis {
    pub fn new(nodes: usize) -> Self {
        Self { nodes, ..Self::default() }
    }

    pub fn of_volumes(nodes: usize, obstacle: &PvcError) -> Self {
        Self { claim_obstacle: Some(obstacle.to_string()), plugins: [Plugin::VolumeBinding].into(), ..Self::new(nodes) }
    }

    /// `plugin` says which events may help.
    pub fn of_devices(nodes: usize, obstacle: DeviceObstacle, plugin: Plugin) -> Self {
        let claim_obstacle = Some(obstacle.message().to_owned());
        Self { claim_obstacle, device_obstacle: Some(obstacle.into()), plugins: [plugin].into(), ..Self::new(nodes) }
    }

    /// Whether the pod has a mistake that more nodes would not help with.
    pub fn is_error(&self) -> bool {
        matches!(self.device_obstacle.as_deref(), Some(DeviceObstacle::Error(_)))
    }

    pub fn add_rejection(&mut self, node: NodeIndex, rejection: &Rejection) {
        self.add_rejections(rejection, 1);
        if rejection.code == RejectionCode::Unschedulable {
            self.preemptible.push(node);
        }
    }

    pub fn add_rejections(&mut self, rejection: &Rejection, nodes: usize) {
        self.plugins.insert(rejection.plugin);
        for reason in &rejection.reasons {
            self.reasons.add(reason.clone(), nodes);
        }
    }

    /// Adds `count` nodes that were skipped, because the pod's node affinity names the only nodes that can match.
    pub fn add_skipped_nodes(&mut self, count: usize) {
        if count > 0 {
            self.plugins.insert(Plugin::NodeAffinity);
            self.reasons.add("node(s) didn't satisfy plugin(s) [NodeAffinity]", count);
        }
    }

    /// The message for the pod's event and status. `preemption` says why preemption does not help.
    pub fn message(&self, preemption: Option<&PreemptionError>) -> String {
        if self.nodes == 0 {
            return "no nodes available to schedule pods".to_owned();
        }
        if let Some(DeviceObstacle::Error(why)) = self.device_obstacle.as_deref() {
            return format!("running \"DynamicResources\" filter plugin: {why}");
        }
        let filtering = match &self.claim_obstacle {
            Some(obstacle) => format!("0/{} nodes are available: {obstacle}.", self.nodes),
            None => self.reasons.message(self.nodes),
        };
        match preemption {
            _ if self.claim_to_deallocate.is_some() => format!("{filtering} deallocation of ResourceClaim completed"),
            Some(why) if self.plugins.contains(&Plugin::DynamicResources) => {
                format!("{filtering} still not schedulable, preemption: {why}")
            }
            Some(why) => format!("{filtering} preemption: {why}"),
            None => filtering,
        }
    }
}

/// Why preemption does not help a pod. The text follows `preemption:` in the pod's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PreemptionError {
    #[error("not eligible due to preemptionPolicy=Never.")]
    PolicyNever,
    #[error("not eligible due to a terminating pod on the nominated node.")]
    VictimsTerminating,
    /// `summary` counts the nodes for each reason, as [`ReasonCounts::message`] does.
    #[error("{summary}")]
    NoCandidateNode { summary: String },
}
