//! A node as the scheduler sees it, with the resources that its pods use.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use k8s_openapi::api::core::v1 as core;
use trireme_controlloop::meta::annotation;
use trireme_placement::{
    local_volumes,
    nodes::{HostPort, LabelMap, Taint, TaintEffect},
};

use crate::{
    pod::{PodInfo, normalized_image},
    resources::{Resources, parse_amounts},
};

/// The label that names a node's zone.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// The label that names the node itself.
pub const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The label that names a node's region.
pub const REGION_LABEL: &str = "topology.kubernetes.io/region";
/// Cordoned nodes have this taint in addition to `spec.unschedulable`.
const UNSCHEDULABLE_TAINT: &str = "node.kubernetes.io/unschedulable";

/// The position of a node in [`crate::cluster::Cluster`]. It is valid until the node and its last pod are removed.
pub type NodeIndex = usize;

/// The parts of a Node object that matter for scheduling.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSpec {
    pub labels: LabelMap,
    pub taints: Vec<Taint>,
    pub unschedulable: bool,
    pub allocatable: Resources,
    pub max_pods: i64,
    /// Whether the built-in provisioner can create volumes on the node.
    pub has_volume_directory: bool,
    /// The size in bytes of each image on the node, by each of its names.
    pub images: BTreeMap<Arc<str>, i64>,
}

impl NodeSpec {
    pub fn new(node: &core::Node) -> Self {
        let spec = node.spec.as_ref();
        let status = node.status.as_ref();
        let texts = status.and_then(|status| status.allocatable.as_ref());
        let amounts = parse_amounts(texts.into_iter().flatten().map(|(name, text)| (name, text.0.as_str())));
        let mut images = BTreeMap::new();
        for image in status.and_then(|status| status.images.as_ref()).into_iter().flatten() {
            for name in image.names.iter().flatten() {
                images.insert(normalized_image(name), image.size_bytes.unwrap_or(0));
            }
        }
        Self {
            labels: node.metadata.labels.clone().unwrap_or_default(),
            taints: spec.and_then(|spec| spec.taints.as_ref()).into_iter().flatten().filter_map(Taint::new).collect(),
            unschedulable: spec.and_then(|spec| spec.unschedulable).unwrap_or(false),
            allocatable: Resources::allocatable(&amounts),
            max_pods: amounts.get("pods").map_or(0, |pods| pods.value()),
            has_volume_directory: annotation(&node.metadata, local_volumes::DIRECTORY).is_some(),
            images,
        }
    }

    /// A cordon counts as a taint.
    pub fn differs_only_in_taints(&self, other: &Self) -> bool {
        *self == Self { taints: self.taints.clone(), unschedulable: self.unschedulable, ..other.clone() }
    }

    /// Region and zone.
    pub fn zone(&self) -> (&str, &str) {
        let region = self.labels.get(REGION_LABEL).map_or("", String::as_str);
        let zone = self.labels.get(ZONE_LABEL).map_or("", String::as_str);
        (region, zone)
    }

    /// The first taint that the pod does not tolerate, without those that are only preferences.
    pub fn untolerated_taint(&self, pod: &PodInfo) -> Option<&Taint> {
        let hard = self.taints.iter().filter(|taint| taint.effect != TaintEffect::PreferNoSchedule);
        hard.into_iter().find(|taint| !taint.is_tolerated_by(&pod.tolerations))
    }

    /// Whether the node is not cordoned, or the pod tolerates that.
    pub fn is_schedulable_for(&self, pod: &PodInfo) -> bool {
        if !self.unschedulable {
            return true;
        }
        let cordon = Taint { key: UNSCHEDULABLE_TAINT.to_owned(), value: String::new(), effect: TaintEffect::NoSchedule };
        cordon.is_tolerated_by(&pod.tolerations)
    }
}

/// A node and its assigned pods. [`crate::cluster::Cluster`] updates it.
#[derive(Clone, Debug, Default)]
pub struct NodeState {
    pub name: Arc<str>,
    /// `None` if pods refer to the node and it has no object.
    pub spec: Option<Arc<NodeSpec>>,
    pub requested: Resources,
    pub scored_cpu_milli: i64,
    pub scored_memory_bytes: i64,
    pub pods: HashMap<Arc<str>, Arc<PodInfo>>,
    pub host_ports: Vec<HostPort>,
    /// Pods that preempted others here and are not assigned yet.
    pub nominated: Vec<Arc<PodInfo>>,
}

impl NodeState {
    pub fn add(&mut self, pod: &Arc<PodInfo>) {
        let replaced = self.pods.insert(Arc::clone(&pod.uid), Arc::clone(pod));
        assert!(replaced.is_none(), "a pod can only be added once");
        self.requested.add(&pod.requests);
        self.scored_cpu_milli += pod.scored_cpu_milli;
        self.scored_memory_bytes += pod.scored_memory_bytes;
        self.host_ports.extend(pod.host_ports.iter().cloned());
    }

    pub fn remove(&mut self, pod: &PodInfo) {
        let removed = self.pods.remove(&pod.uid);
        assert!(removed.is_some(), "a pod must be added before it is removed");
        self.requested.subtract(&pod.requests);
        self.scored_cpu_milli -= pod.scored_cpu_milli;
        self.scored_memory_bytes -= pod.scored_memory_bytes;
        for port in &pod.host_ports {
            if let Some(at) = self.host_ports.iter().position(|taken| taken == port) {
                self.host_ports.swap_remove(at);
            }
        }
    }
}
