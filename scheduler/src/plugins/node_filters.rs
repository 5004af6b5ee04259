//! Filters and scores that need only the pod and one node: NodeUnschedulable, NodeName, TaintToleration, NodeAffinity and
//! NodePorts.

use trireme_controlloop::placement::{TaintEffect, Toleration};

use super::rejection::{Plugin, Rejection, RejectionCode};
use crate::{
    node::{NodeSpec, NodeState},
    pod::PodInfo,
};

pub fn check(pod: &PodInfo, node: &NodeState, spec: &NodeSpec) -> Result<(), Rejection> {
    let reject = |plugin, reason: &'static str| Err(Rejection::new(plugin, RejectionCode::UnschedulableAndUnresolvable, reason));
    if !spec.is_schedulable_for(pod) {
        return reject(Plugin::NodeUnschedulable, "node(s) were unschedulable");
    }
    if pod.required_node.as_ref().is_some_and(|name| *name != node.name) {
        return reject(Plugin::NodeName, "node(s) didn't match the requested node name");
    }
    if let Some(taint) = spec.untolerated_taint(pod) {
        let reason = format!("node(s) had untolerated taint {{{}: {}}}", taint.key, taint.value);
        return Err(Rejection::new(Plugin::TaintToleration, RejectionCode::UnschedulableAndUnresolvable, reason));
    }
    if !pod.node_affinity.matches(&node.name, &spec.labels) {
        return reject(Plugin::NodeAffinity, "node(s) didn't match Pod's node affinity/selector");
    }
    if has_port_conflict(pod, node) {
        let reason = "node(s) didn't have free ports for the requested pod ports";
        return Err(Rejection::new(Plugin::NodePorts, RejectionCode::Unschedulable, reason));
    }
    Ok(())
}

fn has_port_conflict(pod: &PodInfo, node: &NodeState) -> bool {
    let nominated = node.nominated.iter().filter(|other| counts_against(other, pod)).flat_map(|other| &other.host_ports);
    let taken = || node.host_ports.iter().chain(nominated.clone());
    pod.host_ports.iter().any(|port| taken().any(|taken| port.conflicts(taken)))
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
    pod.node_affinity.preferred.iter().filter(|(_, term)| term.matches(name, &spec.labels)).map(|(weight, _)| weight).sum()
}
