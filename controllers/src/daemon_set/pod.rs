//! The pod of a DaemonSet for one node.

use k8s_openapi::api::{
    apps::v1::DaemonSet,
    core::v1::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodSpec, PodTemplateSpec, Toleration},
};
use kube::ResourceExt;
use trireme_placement::pod_summary::PodSummary;

use crate::pod_control::{
    pod_from_template,
    revision_history::{REVISION_LABEL, revision_of},
};

/// The API server counts the changes of the template in this annotation.
const GENERATION_ANNOTATION: &str = "deprecated.daemonset.template.generation";
const GENERATION_LABEL: &str = "pod-template-generation";

/// A daemon is part of its node, so it stays through the node's problems and through a drain.
const TOLERATED: [(&str, &str); 6] = [
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
];
const TOLERATED_WITH_HOST_NETWORK: (&str, &str) = ("node.kubernetes.io/network-unavailable", "NoSchedule");

/// The labels of the pods that have the set's template.
#[derive(Clone, Copy)]
pub struct TemplateLabels<'a> {
    pub hash: &'a str,
    pub generation: Option<&'a String>,
}

impl<'a> TemplateLabels<'a> {
    pub fn new(set: &'a DaemonSet, hash: &'a str) -> Self {
        TemplateLabels { hash, generation: set.annotations().get(GENERATION_ANNOTATION) }
    }

    /// Either label is enough, so that pods keep running when their revision is replaced by one with another hash.
    pub fn is_updated(&self, pod: &PodSummary) -> bool {
        revision_of(pod) == self.hash || self.generation.is_some() && pod.labels().get(GENERATION_LABEL) == self.generation
    }
}

/// The tolerations of the template and those that every daemon has. The latter lose their time limit.
pub fn tolerations(spec: &PodSpec) -> Vec<Toleration> {
    let mut all = spec.tolerations.clone().unwrap_or_default();
    let with_host_network = if spec.host_network == Some(true) { Some(TOLERATED_WITH_HOST_NETWORK) } else { None };
    for (key, effect) in TOLERATED.into_iter().chain(with_host_network) {
        let added = Toleration {
            key: Some(key.into()),
            operator: Some("Exists".into()),
            effect: Some(effect.into()),
            ..Toleration::default()
        };
        match all.iter_mut().find(|own| (&own.key, &own.operator, &own.effect) == (&added.key, &added.operator, &added.effect)) {
            Some(own) => *own = added,
            None => all.push(added),
        }
    }
    all
}

pub fn new_pod(set: &DaemonSet, template: &PodTemplateSpec, labels: TemplateLabels, node: String) -> Pod {
    let mut pod = pod_from_template(set, template);
    pod.labels_mut().insert(REVISION_LABEL.to_owned(), labels.hash.to_owned());
    pod.labels_mut().extend(labels.generation.map(|generation| (GENERATION_LABEL.to_owned(), generation.clone())));
    let spec = pod.spec.get_or_insert_default();
    spec.tolerations = Some(tolerations(spec));
    let name = NodeSelectorRequirement { key: "metadata.name".into(), operator: "In".into(), values: Some(vec![node]) };
    let term = NodeSelectorTerm { match_fields: Some(vec![name]), match_expressions: None };
    let affinity = spec.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
    affinity.required_during_scheduling_ignored_during_execution = Some(NodeSelector { node_selector_terms: vec![term] });
    pod
}

pub fn bound_node(pod: &PodSummary) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref().filter(|name| !name.is_empty())
}

/// The node that the pod runs on or waits for.
pub fn target_node(pod: &PodSummary) -> Option<&str> {
    bound_node(pod).or_else(|| pod.spec.as_ref()?.required_node.as_deref())
}
