//! Filters decide which nodes fit a pod, and scores which of these are best. Names, reasons and weights follow Kubernetes'
//! default plugins. [`Filters`] and [`score`] combine the plugins of all modules.

mod dynamic_resources;
mod image_locality;
mod inter_pod_affinity;
pub(crate) mod node_filters;
mod node_resources;
pub(crate) mod normalize;
pub(crate) mod topology_spread;
mod volume_filters;
mod volume_limits;

pub use self::{dynamic_resources::DeviceFilter, volume_filters::VolumeFilter};
use self::{
    inter_pod_affinity::AffinityFilter,
    normalize::{normalize, normalize_reversed},
    topology_spread::SpreadFilter,
};
use crate::{
    cluster::Cluster,
    devices::demand::DeviceObstacle,
    node::{NodeIndex, NodeSpec, NodeState},
    pod::PodInfo,
    rejection::{Plugin, Rejection},
    volumes::error::PvcError,
};

/// All filters for one pod. What they need from the cluster is computed once, not for each node.
pub struct Filters<'a> {
    pod: &'a PodInfo,
    cluster: &'a Cluster,
    volumes: VolumeFilter<'a>,
    spread: SpreadFilter<'a>,
    affinity: Option<AffinityFilter<'a>>,
    pub(crate) devices: Result<Option<DeviceFilter>, DeviceObstacle>,
}

impl<'a> Filters<'a> {
    pub fn new(pod: &'a PodInfo, cluster: &'a Cluster) -> Self {
        Self {
            spread: SpreadFilter::new(pod, cluster),
            affinity: pod.profile.runs(Plugin::InterPodAffinity).then(|| AffinityFilter::new(pod, cluster)),
            ..Self::without_tallied(pod, cluster)
        }
    }

    /// For a caller that checks spreading and inter-pod affinity with tallies. Preparing those two visits all nodes.
    pub(crate) fn without_tallied(pod: &'a PodInfo, cluster: &'a Cluster) -> Self {
        Self {
            pod,
            cluster,
            devices: DeviceFilter::new(pod, cluster.devices()),
            volumes: VolumeFilter::new(pod, &cluster.storage),
            spread: SpreadFilter::default(),
            affinity: None,
        }
    }

    /// Why the pod's volumes rule out all nodes. Do not call [`Self::check`] if its volumes or its devices do that.
    pub fn volume_obstacle(&self) -> Option<&PvcError> {
        self.volumes.obstacle.as_ref()
    }

    /// Runs the filters in Kubernetes' order until one rejects the node.
    pub fn check(&self, node: &NodeState, spec: &NodeSpec) -> Result<(), Rejection> {
        check_alone(self.pod, node, spec, self.cluster)?;
        self.volumes.check(node, spec)?;
        self.spread.check(spec)?;
        self.affinity.as_ref().map_or(Ok(()), |affinity| affinity.check(spec))?;
        match &self.devices {
            Ok(Some(devices)) => devices.check(&node.name, spec, self.cluster.devices()).map(drop),
            _ => Ok(()),
        }
    }
}

/// The filters that look at no other node, no volume and no device.
pub fn check_alone(pod: &PodInfo, node: &NodeState, spec: &NodeSpec, cluster: &Cluster) -> Result<(), Rejection> {
    node_filters::check(pod, node, spec)?;
    if pod.profile.runs(Plugin::NodeResourcesFit) { node_resources::check(pod, node, spec, cluster.devices()) } else { Ok(()) }
}

/// The weighted sum of the scores that do not depend on which other nodes are feasible.
pub fn score_alone(pod: &PodInfo, node: &NodeState, spec: &NodeSpec, cluster: &Cluster) -> i64 {
    let weights = &pod.profile.weights;
    weights.node_resources_fit * node_resources::allocation(pod, node, spec)
        + weights.balanced_allocation * node_resources::balanced_allocation(pod, node, spec)
        + weights.image_locality * image_locality::score(pod, spec, cluster)
}

/// The weighted sum of all scores for each node of `nodes`, in the same order.
pub fn score(pod: &PodInfo, cluster: &Cluster, nodes: &[NodeIndex]) -> Vec<i64> {
    let weights = &pod.profile.weights;
    let candidates: Vec<(NodeIndex, &NodeState, &NodeSpec)> =
        nodes.iter().filter_map(|index| cluster.node(*index).map(|(node, spec)| (*index, node, spec))).collect();
    assert_eq!(candidates.len(), nodes.len(), "all nodes to score exist");
    let mut totals = vec![0; candidates.len()];
    let mut add = |weight: i64, scores: Vec<i64>| {
        assert_eq!(scores.len(), totals.len(), "a plugin scores every node");
        for (total, score) in totals.iter_mut().zip(scores) {
            *total += weight * score;
        }
    };
    let each = |score: &dyn Fn(&NodeState, &NodeSpec) -> i64| -> Vec<i64> {
        candidates.iter().map(|(_, node, spec)| score(node, spec)).collect()
    };
    add(1, each(&|node, spec| score_alone(pod, node, spec, cluster)));
    add(weights.taint_toleration, normalize_reversed(each(&|_, spec| node_filters::untolerated_preferences(pod, spec))));
    add(weights.node_affinity, normalize(each(&|node, spec| node_filters::preferred_affinity(pod, &node.name, spec))));
    add(weights.inter_pod_affinity, inter_pod_affinity::scores(pod, cluster, &candidates));
    add(weights.topology_spread, topology_spread::scores(pod, cluster, &candidates));
    add(1, topology_spread::default_zone_penalties(pod, cluster, &candidates));
    if let Ok(Some(devices)) = DeviceFilter::new(pod, cluster.devices())
        && devices.demand().has_prioritized_lists()
    {
        add(
            weights.dynamic_resources,
            normalize(each(&|node, spec| devices.check(&node.name, spec, cluster.devices()).unwrap_or(0))),
        );
    }
    totals
}
