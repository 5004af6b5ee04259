//! Filters and scores that need only the pod and one node: NodeUnschedulable, NodeName, TaintToleration, NodeAffinity and
//! NodePorts.

use trireme_placement::nodes::{TaintEffect, Toleration};

use crate::{
    node::{NodeSpec, NodeState},
    pod::PodInfo,
    rejection::{Plugin, Rejection, RejectionCode},
};

pub fn check(pod: &PodInfo, node: &NodeState, spec: &NodeSpec) -> Result<(), Rejection> {
    let profile = &*pod.profile;
    if !spec.is_schedulable_for(pod) && profile.runs(Plugin::NodeUnschedulable) {
        return Err(Rejection::unresolvable(Plugin::NodeUnschedulable, "node(s) were unschedulable"));
    }
    if pod.node_name.as_ref().is_some_and(|name| *name != node.name) && profile.runs(Plugin::NodeName) {
        return Err(Rejection::unresolvable(Plugin::NodeName, "node(s) didn't match the requested node name"));
    }
    if let Some(taint) = spec.untolerated_taint(pod)
        && profile.runs(Plugin::TaintToleration)
    {
        let reason = format!("node(s) had untolerated taint {{{}: {}}}", taint.key, taint.value);
        return Err(Rejection::unresolvable(Plugin::TaintToleration, reason));
    }
    if !profile.added_affinity.matches(&node.name, &spec.labels) && profile.runs(Plugin::NodeAffinity) {
        return Err(Rejection::unresolvable(Plugin::NodeAffinity, "node(s) didn't match scheduler-enforced node affinity"));
    }
    if !pod.node_affinity.matches(&node.name, &spec.labels) && profile.runs(Plugin::NodeAffinity) {
        return Err(Rejection::unresolvable(Plugin::NodeAffinity, "node(s) didn't match Pod's node affinity/selector"));
    }
    if has_port_conflict(pod, node) && profile.runs(Plugin::NodePorts) {
        let reason = "node(s) didn't have free ports for the requested pod ports";
        return Err(Rejection::new(Plugin::NodePorts, RejectionCode::Unschedulable, reason));
    }
    Ok(())
}

fn has_port_conflict(pod: &PodInfo, node: &NodeState) -> bool {
    let nominated = node.nominated.iter().filter(|other| counts_against(other, pod)).flat_map(|other| &other.host_ports);
    let taken = node.host_ports.iter().chain(nominated);
    pod.host_ports.iter().any(|port| taken.clone().any(|taken| port.conflicts(taken)))
}

/// Whether `pod` must leave the resources free that are reserved for the nominated pod.
pub fn counts_against(nominated: &PodInfo, pod: &PodInfo) -> bool {
    nominated.uid != pod.uid && nominated.priority >= pod.priority
}

/// The number of `PreferNoSchedule` taints that the pod does not tolerate.
pub fn untolerated_preferences(pod: &PodInfo, spec: &NodeSpec) -> i64 {
    let tolerations: Vec<&Toleration> =
        pod.tolerations.iter().filter(|toleration| toleration.tolerates_prefer_no_schedule()).collect();
    let soft = spec.taints.iter().filter(|taint| taint.effect == TaintEffect::PreferNoSchedule);
    soft.filter(|taint| !tolerations.iter().any(|toleration| toleration.tolerates(taint))).count() as i64
}

/// The sum of the weights of the preferred terms that the node matches.
pub fn preferred_affinity(pod: &PodInfo, name: &str, spec: &NodeSpec) -> i64 {
    pod.preferred_node_terms().filter(|(_, term)| term.matches(name, &spec.labels)).map(|(weight, _)| weight).sum()
}
