//! Decides which nodes get a new pod of a DaemonSet, and which pods to delete. No I/O.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use trireme_controlloop::meta::is_deleting;
use trireme_placement::pod_summary::PodSummary;

use super::{
    eligibility::Eligibility,
    observed::{NodePods, Observed},
    pod::bound_node,
};
use crate::{
    common::{
        int_or_percent::{Rounding, scaled},
        pod_status,
    },
    pod_control::{BURST_PODS, status_count},
};

#[derive(Debug, Default)]
pub struct Plan {
    /// Names of nodes.
    pub create: Vec<String>,
    pub delete: Vec<Arc<PodSummary>>,
    /// Pods that have ended. They are deleted after a back-off, and replaced then.
    pub finished: Vec<Arc<PodSummary>>,
}

pub fn plan(observed: &Observed) -> Plan {
    let mut plan = Plan::default();
    let mut eligible = Vec::new();
    for node in &observed.nodes {
        let pods = node.pods.iter().copied().filter(|pod| !is_deleting(&pod.metadata)).cloned();
        match node.eligibility {
            // The pod garbage collector deletes the bound ones, once it is sure that the node is gone.
            Eligibility::NoSuchNode => plan.delete.extend(pods.filter(|pod| bound_node(pod).is_none())),
            Eligibility::Unwanted => plan.delete.extend(pods),
            Eligibility::Wanted | Eligibility::KeepOnly => {
                plan.finished.extend(pods.filter(|pod| pod_status::is_finished(pod)));
                eligible.push(node);
            }
        }
    }
    match strategy(observed) {
        Strategy::OnDelete => plan.keep_one_pod_each(&eligible),
        Strategy::DeleteFirst { max_unavailable } => {
            plan.keep_one_pod_each(&eligible);
            plan.delete_outdated(observed, &eligible, max_unavailable);
        }
        Strategy::CreateFirst { max_surge } => plan.surge(observed, &eligible, max_surge),
    }
    plan.create.truncate(BURST_PODS);
    plan.delete.truncate(BURST_PODS);
    plan
}

enum Strategy {
    OnDelete,
    DeleteFirst { max_unavailable: usize },
    CreateFirst { max_surge: usize },
}

fn strategy(observed: &Observed) -> Strategy {
    let strategy = observed.spec.update_strategy.clone().unwrap_or_default();
    if strategy.type_.as_deref() == Some("OnDelete") {
        return Strategy::OnDelete;
    }
    let wanted = status_count(observed.nodes_with(Eligibility::Wanted).count()).max(1);
    let nodes =
        |limit: Option<IntOrString>| limit.and_then(|limit| scaled(&limit, wanted, Rounding::Up).try_into().ok()).unwrap_or(0);
    let rolling = strategy.rolling_update.unwrap_or_default();
    match nodes(rolling.max_surge) {
        0_usize => Strategy::DeleteFirst { max_unavailable: nodes(rolling.max_unavailable).max(1) },
        max_surge => Strategy::CreateFirst { max_surge },
    }
}

fn active_pods(node: &NodePods) -> impl Iterator<Item = Arc<PodSummary>> {
    node.pods.iter().copied().filter(|pod| pod_status::is_active(pod)).cloned()
}

impl Plan {
    /// A new pod waits until its predecessor has stopped, because both may need the same ports or files.
    fn keep_one_pod_each(&mut self, nodes: &[&NodePods]) {
        for node in nodes {
            if node.pods.is_empty() {
                self.create.push(node.name.to_owned());
            }
            self.delete.extend(active_pods(node).skip(1));
        }
    }

    /// Outdated pods that are unavailable go at once, so that a broken template can be corrected.
    fn delete_outdated(&mut self, observed: &Observed, nodes: &[&NodePods], max_unavailable: usize) {
        let kept = nodes.iter().filter_map(|node| active_pods(node).next());
        let (available, unavailable): (Vec<_>, Vec<_>) = kept.partition(|pod| observed.is_available(pod));
        let allowed = max_unavailable.saturating_sub(nodes.len() - available.len());
        let is_outdated = |pod: &Arc<PodSummary>| !observed.labels.is_updated(pod);
        self.delete.extend(unavailable.into_iter().filter(is_outdated));
        self.delete.extend(available.into_iter().filter(is_outdated).take(allowed));
    }

    /// Up to `max_surge` nodes run a new pod next to the old one, until the new one is available (KEP-1591).
    fn surge(&mut self, observed: &Observed, nodes: &[&NodePods], max_surge: usize) {
        let mut surging = 0;
        let mut available = 0_usize;
        let mut waiting = Vec::new();
        let mut without_successor = Vec::new();
        for node in nodes {
            let (new, old): (Vec<_>, Vec<_>) = active_pods(node).partition(|pod| observed.labels.is_updated(pod));
            self.delete.extend(new.iter().skip(1).chain(old.iter().skip(1)).cloned());
            let is_served = old.first().or(new.first()).is_some_and(|pod| observed.is_available(pod));
            available += usize::from(is_served);
            match (old.first(), new.first()) {
                (None, Some(_)) => {}
                (Some(old), Some(new)) => {
                    surging += 1;
                    if observed.is_available(new) || !pod_status::is_ready(old) {
                        self.delete.push(old.clone());
                    }
                }
                (old, None) if node.eligibility == Eligibility::KeepOnly && is_served => without_successor.extend(old.cloned()),
                (old, None) if node.eligibility == Eligibility::KeepOnly => self.delete.extend(old.cloned()),
                // The new pod has failed, and the node still counts as being updated during the back-off.
                (old, None) if node.pods.iter().any(|pod| pod_status::is_finished(pod)) => surging += usize::from(old.is_some()),
                (_, None) if is_served => waiting.push(node.name),
                (_, None) => self.create.push(node.name.to_owned()),
            }
        }
        self.create.extend(waiting.into_iter().take(max_surge.saturating_sub(surging)).map(str::to_owned));
        let spare = available.saturating_sub(observed.nodes_with(Eligibility::Wanted).count());
        self.delete.extend(without_successor.into_iter().take(spare));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use trireme_controlloop::meta;

    use super::*;
    use crate::{
        daemon_set::{observed::group_by_node, pod::TemplateLabels},
        pod_control::testing::{NOW, pod_in_state},
    };

    /// Each case has nodes with their pods, and the steps: `+a` creates a pod on node `a`, `-a0` deletes its first pod, and `~a0`
    /// does so after the back-off.
    fn check(strategy: Value, cases: &[(&str, &str)]) {
        let spec = serde_json::from_value(json!({"minReadySeconds": 10, "updateStrategy": strategy})).unwrap();
        let eligibility = |node: &str| match node {
            "tainted" => Eligibility::KeepOnly,
            "unwanted" => Eligibility::Unwanted,
            "gone" => Eligibility::NoSuchNode,
            _ => Eligibility::Wanted,
        };
        for (cluster, expected) in cases {
            let mut wanted = std::collections::BTreeSet::new();
            let mut pods = Vec::new();
            for (node, states) in cluster.split(' ').map(|node| node.split_once('=').unwrap()) {
                wanted.extend((eligibility(node) == Eligibility::Wanted).then(|| node.to_owned()));
                pods.extend(
                    states.split_terminator(',').zip(0..).map(|(state, at)| pod_in_state(&format!("{node}{at}"), node, state)),
                );
            }
            let labels = TemplateLabels { hash: "new", generation: None };
            let plan = plan(&Observed { spec: &spec, labels, nodes: group_by_node(&wanted, &pods, eligibility), now: NOW });
            let mut steps: Vec<String> = plan.create.iter().map(|node| format!("+{node}")).collect();
            steps.extend(plan.delete.iter().map(|pod| format!("-{}", meta::name(&pod.metadata))));
            steps.extend(plan.finished.iter().map(|pod| format!("~{}", meta::name(&pod.metadata))));
            assert_eq!(steps.join(" "), *expected, "{cluster} with {strategy}");
        }
    }

    #[test]
    fn each_wanted_node_has_one_pod() {
        let cases = [
            ("a= b=new c=new:unbound tainted= unwanted=", "+a"),
            ("a=new,new", "-a1"),
            ("a=new:unbound,new", "-a0"),
            ("a=new:failed", "~a0"),
            ("a=new:failed:terminating", "+a"),
            ("tainted=new unwanted=new", "-unwanted0"),
            ("gone=new,new:unbound", "-gone1"),
        ];
        for strategy in [json!({"type": "OnDelete"}), json!({}), json!({"rollingUpdate": {"maxSurge": 1}})] {
            check(strategy, &cases);
        }
    }

    #[test]
    fn an_update_keeps_to_max_unavailable() {
        let cases = [
            ("a=old b=old", "-a0"),
            ("a=old:terminating b=old", ""),
            ("a= b=old", "+a"),
            ("a=new:just-ready b=old", ""),
            ("a=new:failed b=old", "~a0"),
            ("a=new b=old", "-b0"),
            ("a=old b=old:unready c=old:unbound", "-b0 -c0"),
        ];
        check(json!({"rollingUpdate": {"maxUnavailable": 1}}), &cases);
        check(json!({"rollingUpdate": {"maxUnavailable": "34%"}}), &[("a=old b=old c=old", "-a0 -b0")]);
        check(json!({"type": "OnDelete"}), &[("a=old b=old:unready", "")]);
    }

    #[test]
    fn a_surge_starts_the_new_pod_first() {
        let cases = [
            ("a=old b=old", "+a"),
            ("a=old,new:just-ready b=old", ""),
            ("a=old,new b=old", "-a0"),
            ("a=old:terminating,new b=old", "+b"),
            ("a=old,new:failed b=old", "~a1"),
            ("a=old,new:unready b=old:unready", "+b"),
            ("a=old:unready,new:unready", "-a0"),
            ("a=old,old:unready", "+a -a1"),
            ("a=new:terminating", "+a"),
            ("a=new:unready tainted=old", ""),
            ("a=new tainted=old", "-tainted0"),
        ];
        check(json!({"rollingUpdate": {"maxSurge": "1%", "maxUnavailable": 0}}), &cases);
    }
}
