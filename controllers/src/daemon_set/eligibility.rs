//! Decides whether a node should run the pod of a DaemonSet. No I/O.

use k8s_openapi::api::core::v1::{self as core, Node, PodSpec};
use kube::ResourceExt;
use trireme_controlloop::meta::name;
use trireme_placement::nodes::{NodeAffinity, Taint, TaintEffect, Toleration};

use super::pod::tolerations;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eligibility {
    Wanted,
    /// The node gets no new pod, but may keep the one it has.
    KeepOnly,
    Unwanted,
    NoSuchNode,
}

/// What a template asks of nodes.
pub struct NodeRules {
    node_name: Option<String>,
    affinity: NodeAffinity,
    tolerations: Vec<Toleration>,
}

impl NodeRules {
    pub fn new(spec: &PodSpec) -> Self {
        NodeRules {
            node_name: spec.node_name.clone().filter(|name| !name.is_empty()),
            affinity: NodeAffinity::new(spec),
            tolerations: tolerations(spec).iter().filter_map(Toleration::new).collect(),
        }
    }

    pub fn check(&self, node: &Node) -> Eligibility {
        let name = name(&node.metadata);
        let is_selected = self.node_name.as_ref().is_none_or(|only| only == name) && self.affinity.matches(name, node.labels());
        if !is_selected || self.has_untolerated_taint(node, TaintEffect::NoExecute) {
            Eligibility::Unwanted
        } else if self.has_untolerated_taint(node, TaintEffect::NoSchedule) {
            Eligibility::KeepOnly
        } else {
            Eligibility::Wanted
        }
    }

    fn has_untolerated_taint(&self, node: &Node, effect: TaintEffect) -> bool {
        taints(node)
            .iter()
            .filter_map(Taint::new)
            .any(|taint| taint.effect == effect && !taint.is_tolerated_by(&self.tolerations))
    }
}

/// Whether an update of a node can change its eligibility. Most updates are heartbeats, which cannot.
pub fn affects_eligibility(old: &Node, new: &Node) -> bool {
    old.labels() != new.labels() || taints(old) != taints(new)
}

fn taints(node: &Node) -> &[core::Taint] {
    node.spec.as_ref().and_then(|spec| spec.taints.as_deref()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::{Eligibility::*, *};
    use crate::testing::node;

    #[test]
    fn selectors_and_taints_decide() {
        let taint = |key: &str, effect: &str| json!({"spec": {"taints": [{"key": key, "effect": effect}]}});
        let no_network = taint("node.kubernetes.io/network-unavailable", "NoSchedule");
        let cases = [
            (json!({"nodeName": "a"}), json!({}), Wanted),
            (json!({"nodeName": "b"}), json!({}), Unwanted),
            (json!({"nodeSelector": {"disk": "ssd"}}), json!({}), Unwanted),
            (json!({"nodeSelector": {"disk": "ssd"}}), json!({"metadata": {"labels": {"disk": "ssd"}}}), Wanted),
            (json!({}), taint("gpu", "PreferNoSchedule"), Wanted),
            (json!({}), taint("gpu", "NoSchedule"), KeepOnly),
            (json!({}), taint("gpu", "NoExecute"), Unwanted),
            (json!({"tolerations": [{"key": "gpu", "operator": "Exists"}]}), taint("gpu", "NoExecute"), Wanted),
            (json!({}), taint("node.kubernetes.io/unschedulable", "NoSchedule"), Wanted),
            (json!({}), taint("node.kubernetes.io/unreachable", "NoExecute"), Wanted),
            (json!({}), taint("node.kubernetes.io/unreachable", "NoSchedule"), KeepOnly),
            (json!({}), no_network.clone(), KeepOnly),
            (json!({"hostNetwork": true}), no_network, Wanted),
        ];
        for (spec, fields, expected) in cases {
            let rules = NodeRules::new(&from_value(spec.clone()).unwrap());
            assert_eq!(rules.check(&from_value(node("a", fields.clone())).unwrap()), expected, "{spec} on {fields}");
        }
    }
}
