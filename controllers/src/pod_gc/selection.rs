//! Finds the pods that no other component deletes.

use std::{collections::HashSet, sync::Arc};

use k8s_openapi::api::core::v1::Node;
use trireme_controlloop::meta::{is_deleting, name};
use trireme_placement::{nodes::is_ready, pod_summary::PodSummary};

use crate::{
    common::pod_status::is_finished,
    node_lifecycle::{is_out_of_service, node_of},
};

const PODS_PER_YIELD: usize = 1000;

/// The pods that the other functions may select. Yields to other tasks from time to time, because there may be very many.
pub async fn candidates(pods: Vec<Arc<PodSummary>>, nodes: &[Arc<Node>]) -> Vec<Arc<PodSummary>> {
    let known = names(nodes);
    let mut candidates = Vec::new();
    for (position, pod) in pods.into_iter().enumerate() {
        if is_finished(&pod) || is_deleting(&pod.metadata) || is_orphaned(&pod, &known) {
            candidates.push(pod);
        }
        if position % PODS_PER_YIELD == PODS_PER_YIELD - 1 {
            tokio::task::yield_now().await;
        }
    }
    candidates
}

/// The oldest finished pods above the limit, without those that are already being deleted.
pub fn surplus(pods: &[Arc<PodSummary>], threshold: usize) -> Vec<Arc<PodSummary>> {
    let mut finished: Vec<&Arc<PodSummary>> = pods.iter().filter(|pod| is_finished(pod) && !is_deleting(&pod.metadata)).collect();
    let excess = finished.len().saturating_sub(threshold);
    finished.sort_by_cached_key(|pod| {
        let meta = &pod.metadata;
        (meta.creation_timestamp.as_ref().map(|time| time.0), meta.namespace.clone(), meta.name.clone())
    });
    finished.into_iter().take(excess).cloned().collect()
}

/// Terminating pods that were never bound to a node, so that no node agent confirms their end.
pub fn unscheduled(pods: &[Arc<PodSummary>]) -> Vec<Arc<PodSummary>> {
    pods.iter().filter(|pod| is_deleting(&pod.metadata) && node_of(pod).is_none()).cloned().collect()
}

/// Terminating pods on nodes that are not ready and out of service. Pods on other unreachable nodes stay, because they may still
/// run.
pub fn out_of_service(pods: &[Arc<PodSummary>], nodes: &[Arc<Node>]) -> Vec<Arc<PodSummary>> {
    let off: HashSet<&str> = nodes.iter().filter(|node| is_off(node)).map(|node| name(&node.metadata)).collect();
    pods.iter().filter(|pod| is_deleting(&pod.metadata) && node_of(pod).is_some_and(|node| off.contains(node))).cloned().collect()
}

pub fn is_off(node: &Node) -> bool {
    is_out_of_service(node) && !is_ready(node)
}

/// Pods that are bound to nodes that do not exist.
pub fn orphaned(pods: &[Arc<PodSummary>], nodes: &[Arc<Node>]) -> Vec<Arc<PodSummary>> {
    let known = names(nodes);
    pods.iter().filter(|pod| is_orphaned(pod, &known)).cloned().collect()
}

fn names(nodes: &[Arc<Node>]) -> HashSet<&str> {
    nodes.iter().map(|node| name(&node.metadata)).collect()
}

fn is_orphaned(pod: &PodSummary, nodes: &HashSet<&str>) -> bool {
    node_of(pod).is_some_and(|node| !nodes.contains(node))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

    fn pod(name: &str, node: &str, phase: &str, deleting: bool) -> Arc<PodSummary> {
        let created = format!("2026-01-01T00:00:{:02}Z", 59 - name.len());
        let deleted = deleting.then_some("2026-01-01T01:00:00Z");
        let value = json!({"metadata": {"name": name, "creationTimestamp": created, "deletionTimestamp": deleted},
            "spec": {"nodeName": node, "containers": []}, "status": {"phase": phase}});
        Arc::new(serde_json::from_value(value).unwrap())
    }

    fn node(name: &str, ready: &str, taint: &str) -> Arc<Node> {
        let value = json!({"metadata": {"name": name}, "spec": {"taints": [{"key": taint, "effect": "NoExecute"}]},
            "status": {"conditions": [{"type": "Ready", "status": ready}]}});
        Arc::new(serde_json::from_value(value).unwrap())
    }

    fn names(pods: Vec<Arc<PodSummary>>) -> Vec<String> {
        pods.iter().map(|pod| name(&pod.metadata).to_owned()).collect()
    }

    #[test]
    fn each_reason_finds_its_pods() {
        // The longer the name, the older the pod.
        let pods = [
            pod("a", "on", "Succeeded", false),
            pod("bb", "on", "Failed", false),
            pod("ccc", "on", "Failed", true),
            pod("dddd", "", "Pending", true),
            pod("eeeee", "", "Pending", false),
            pod("ffffff", "gone", "Running", false),
            pod("ggggggg", "off", "Running", true),
            pod("hhhhhhhh", "off", "Running", false),
            pod("iiiiiiiii", "lost", "Running", true),
            pod("jjjjjjjjjj", "back", "Running", true),
        ];
        let nodes = [
            node("on", "True", "other"),
            node("off", "Unknown", OUT_OF_SERVICE),
            node("lost", "Unknown", "node.kubernetes.io/unreachable"),
            node("back", "True", OUT_OF_SERVICE),
        ];
        assert_eq!(names(surplus(&pods, 1)), ["bb"]);
        assert_eq!(names(surplus(&pods, 0)), ["bb", "a"]);
        assert_eq!(names(surplus(&pods, 2)), Vec::<String>::new());
        assert_eq!(names(unscheduled(&pods)), ["dddd"]);
        assert_eq!(names(out_of_service(&pods, &nodes)), ["ggggggg"]);
        assert_eq!(names(orphaned(&pods, &nodes)), ["ffffff"]);
    }
}
