//! The pods of a DaemonSet by node, and the status that follows from them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::{DaemonSet, DaemonSetSpec, DaemonSetStatus};
use kube::ResourceExt;
use trireme_controlloop::meta::{is_deleting, name};
use trireme_placement::pod_summary::PodSummary;

use super::{
    eligibility::Eligibility,
    pod::{TemplateLabels, bound_node, target_node},
};
use crate::{
    common::pod_status,
    pod_control::{non_zero, status_count},
};

/// One set and its pods at one moment.
pub struct Observed<'a> {
    pub spec: &'a DaemonSetSpec,
    pub labels: TemplateLabels<'a>,
    pub nodes: Vec<NodePods<'a>>,
    pub now: Timestamp,
}

pub struct NodePods<'a> {
    pub name: &'a str,
    pub eligibility: Eligibility,
    /// The one to keep first: bound before unbound, then the oldest.
    pub pods: Vec<&'a Arc<PodSummary>>,
}

/// The nodes that are `wanted` or have a pod, ordered by name. `check` is asked about the latter.
pub fn group_by_node<'a>(
    wanted: &'a BTreeSet<String>,
    pods: &'a [Arc<PodSummary>],
    check: impl Fn(&str) -> Eligibility,
) -> Vec<NodePods<'a>> {
    let empty = |name, eligibility| NodePods { name, eligibility, pods: Vec::new() };
    let mut nodes: BTreeMap<&str, NodePods> =
        wanted.iter().map(|name| (name.as_str(), empty(name.as_str(), Eligibility::Wanted))).collect();
    // A pod that has ended and only waits for a finalizer does not hold up its successor.
    for pod in pods.iter().filter(|pod| !(pod_status::is_finished(pod) && is_deleting(&pod.metadata))) {
        if let Some(node) = target_node(pod) {
            nodes.entry(node).or_insert_with(|| empty(node, check(node))).pods.push(pod);
        }
    }
    for node in nodes.values_mut() {
        node.pods.sort_by_key(|&pod| (bound_node(pod).is_none(), pod.creation_timestamp(), name(&pod.metadata)));
    }
    nodes.into_values().collect()
}

impl Observed<'_> {
    pub fn is_available(&self, pod: &PodSummary) -> bool {
        pod_status::is_available(pod, self.spec.min_ready_seconds.unwrap_or(0), self.now)
    }

    pub fn nodes_with(&self, eligibility: Eligibility) -> impl Iterator<Item = &NodePods<'_>> {
        self.nodes.iter().filter(move |node| node.eligibility == eligibility)
    }

    /// All numbers count nodes. A node with several pods counts by its first.
    pub fn status(&self, set: &DaemonSet, collision_count: i32) -> DaemonSetStatus {
        let first_pods = || self.nodes_with(Eligibility::Wanted).filter_map(|node| node.pods.first());
        let count = |matches: &dyn Fn(&PodSummary) -> bool| status_count(first_pods().filter(|pod| matches(pod)).count());
        let desired = status_count(self.nodes_with(Eligibility::Wanted).count());
        let available = count(&|pod| self.is_available(pod));
        let misscheduled = self.nodes_with(Eligibility::KeepOnly).chain(self.nodes_with(Eligibility::Unwanted));
        DaemonSetStatus {
            observed_generation: set.metadata.generation,
            desired_number_scheduled: desired,
            current_number_scheduled: status_count(first_pods().count()),
            updated_number_scheduled: non_zero(count(&|pod| self.labels.is_updated(pod))),
            number_misscheduled: status_count(misscheduled.count()),
            number_ready: count(&pod_status::is_ready),
            number_available: non_zero(available),
            number_unavailable: non_zero(desired - available),
            collision_count: non_zero(collision_count).or_else(|| set.status.as_ref()?.collision_count),
            conditions: set.status.as_ref().and_then(|status| status.conditions.clone()),
        }
    }
}
