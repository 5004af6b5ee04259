//! Filters decide which nodes fit a pod, and scores which of these are best. Names, reasons and weights are those of Kubernetes'
//! default plugins. [`Filters`] and [`score`] combine the plugins of all modules.

mod image_locality;
mod inter_pod_affinity;
mod node_filters;
mod node_resources;
mod normalize;
mod rejection;
mod topology_spread;
mod volume_filters;

use self::{
    inter_pod_affinity::AffinityFilter,
    normalize::{normalize, normalize_reversed},
    topology_spread::SpreadFilter,
};
pub use self::{
    rejection::{Plugin, Rejection, RejectionCode},
    volume_filters::VolumeFilter,
};
use crate::{
    cluster::Cluster,
    node::{NodeIndex, NodeSpec, NodeState},
    pod::PodInfo,
};

/// All filters for one pod. What they need from the cluster is computed once, not for each node.
pub struct Filters<'a> {
    pod: &'a PodInfo,
    volumes: VolumeFilter<'a>,
    spread: SpreadFilter<'a>,
    affinity: AffinityFilter<'a>,
}

impl<'a> Filters<'a> {
    pub fn new(pod: &'a PodInfo, cluster: &'a Cluster) -> Self {
        Self {
            pod,
            volumes: VolumeFilter::new(pod, &cluster.storage),
            spread: SpreadFilter::new(pod, cluster),
            affinity: AffinityFilter::new(pod, cluster),
        }
    }

    /// Why the pod's claims rule out all nodes. [`Self::check`] must not be asked then.
    pub fn claim_obstacle(&self) -> Option<&str> {
        self.volumes.obstacle.as_deref()
    }

    /// Runs the filters in Kubernetes' order until one rejects the node.
    pub fn check(&self, node: &NodeState, spec: &NodeSpec) -> Result<(), Rejection> {
        node_filters::check(self.pod, node, spec)?;
        node_resources::check(self.pod, node, spec)?;
        self.volumes.check(&node.name, spec)?;
        self.spread.check(spec)?;
        self.affinity.check(spec)
    }
}

/// The weighted sum of all scores for each node of `nodes`, in the same order.
pub fn score(pod: &PodInfo, cluster: &Cluster, nodes: &[NodeIndex]) -> Vec<i64> {
    const TAINT_TOLERATION: i64 = 3;
    const NODE_AFFINITY: i64 = 2;
    const NODE_RESOURCES_FIT: i64 = 1;
    const POD_TOPOLOGY_SPREAD: i64 = 2;
    const INTER_POD_AFFINITY: i64 = 2;
    const BALANCED_ALLOCATION: i64 = 1;
    const IMAGE_LOCALITY: i64 = 1;

    let candidates: Vec<(NodeIndex, &NodeState, &NodeSpec)> =
        nodes.iter().filter_map(|index| cluster.node(*index).map(|(node, spec)| (*index, node, spec))).collect();
    assert_eq!(candidates.len(), nodes.len(), "all nodes to score exist");
    let mut totals = vec![0; candidates.len()];
    let mut add = |weight: i64, scores: Vec<i64>| {
        assert_eq!(scores.len(), totals.len(), "a plugin scores every node");
        totals.iter_mut().zip(scores).for_each(|(total, score)| *total += weight * score);
    };
    let each = |score: &dyn Fn(&NodeState, &NodeSpec) -> i64| -> Vec<i64> {
        candidates.iter().map(|(_, node, spec)| score(node, spec)).collect()
    };
    add(NODE_RESOURCES_FIT, each(&|node, spec| node_resources::least_allocated(pod, node, spec)));
    add(BALANCED_ALLOCATION, each(&|node, spec| node_resources::balanced_allocation(pod, node, spec)));
    add(IMAGE_LOCALITY, each(&|_, spec| image_locality::score(pod, spec, cluster, cluster.nodes_in_order().len())));
    add(TAINT_TOLERATION, normalize_reversed(each(&|_, spec| node_filters::untolerated_preferences(pod, spec))));
    if !pod.node_affinity.preferred.is_empty() {
        add(NODE_AFFINITY, normalize(each(&|node, spec| node_filters::preferred_affinity(pod, &node.name, spec))));
    }
    add(INTER_POD_AFFINITY, inter_pod_affinity::scores(pod, cluster, &candidates));
    add(POD_TOPOLOGY_SPREAD, topology_spread::scores(pod, cluster, &candidates));
    add(1, topology_spread::default_zone_penalties(pod, cluster, &candidates));
    totals
}
