//! Takes the pods of unreachable nodes out of their Services before those pods stop being ready, but never a Service's last ones.

use std::{collections::HashSet, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::{Node, Service};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};
use trireme_controlloop::{
    Change, Informer, ObjectKey,
    meta::{is_deleting, name},
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::zones::FAILOVER_PART;

use super::{
    backends::{hostname, is_headless},
    selected_pods::SelectedPods,
};
use crate::{
    common::{
        pause,
        pod_status::is_ready,
        zones::{lost::is_lost, moving::is_draining},
    },
    context::ControllerContext,
    node_lifecycle::{is_unknown, node_of},
};

/// Nodes that change within this time share one search for their Services.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// How likely a ready pod is to respond, best first. Only the best pods of a Service are ready endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    Present,
    /// Its node is back, but the pod may still be deleted because it has a replacement.
    Replaced,
    Unreachable,
}

pub struct UnreachableNodes {
    /// `None` if zone failover is disabled.
    nodes: Option<Arc<Informer<Node>>>,
}

impl UnreachableNodes {
    pub fn new(context: &ControllerContext) -> Self {
        Self { nodes: (!context.config.disabled.contains(FAILOVER_PART)).then(|| context.informers.get()) }
    }

    /// The pods of a Service as its endpoints show them.
    pub fn withdraw(&self, service: &Service, mut pods: Vec<Arc<PodSummary>>) -> Vec<Arc<PodSummary>> {
        if let Some(nodes) = &self.nodes {
            withdraw(service, &mut pods, |node| nodes.get(&ObjectKey::new("", node)).is_some_and(|node| is_unknown(&node)));
        }
        pods
    }

    /// Calls `changed` with each Service that has a pod on a node that becomes unreachable, or returns. Runs until it is dropped.
    pub async fn follow(&self, selected: &SelectedPods, changed: impl Fn(ObjectKey)) {
        let Some(nodes) = &self.nodes else { return };
        let wake_up = Arc::new(Notify::new());
        let sender = wake_up.clone();
        let changed_nodes = Arc::new(Mutex::new(HashSet::new()));
        let collected = changed_nodes.clone();
        nodes.on_change(move |change| {
            let was_unknown = matches!(change, Change::Updated { old, .. } if is_unknown(old));
            if is_unknown(change.object()) != was_unknown {
                collected.lock().insert(name(&change.object().metadata).to_owned());
                sender.notify_one();
            }
        });
        loop {
            wake_up.notified().await;
            let names = std::mem::take(&mut *changed_nodes.lock());
            for service in selected.services_on(&names) {
                changed(service);
            }
            sleep(pause::after_nodes(nodes.count(), MIN_PAUSE)).await;
        }
    }
}

fn withdraw(service: &Service, pods: &mut [Arc<PodSummary>], is_unreachable: impl Fn(&str) -> bool) {
    let presence = |pod: &PodSummary| {
        if node_of(pod).is_some_and(&is_unreachable) {
            Presence::Unreachable
        } else if is_lost(pod) {
            Presence::Replaced
        } else {
            Presence::Present
        }
    };
    let serving = pods.iter().filter(|pod| is_ready(pod) && !is_deleting(&pod.metadata) && !is_draining(pod));
    let Some(best) = serving.map(|pod| presence(pod)).min() else { return };
    for pod in pods {
        // Without its endpoint, the pod's own DNS name would not exist, and clients would cache that.
        let has_own_name = is_headless(service) && hostname(service, pod).is_some();
        if is_ready(pod) && presence(pod) > best && !has_own_name {
            let conditions = Arc::make_mut(pod).status.iter_mut().flat_map(|status| status.conditions.iter_mut().flatten());
            for ready in conditions.filter(|condition| condition.type_ == "Ready") {
                ready.status = "False".to_owned();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trireme_primitives::zones::LOST_CONDITION;

    use super::*;
    use crate::endpoints::backends::samples::{pod, service};

    /// Each word describes a pod: `u` on an unreachable node, `l` lost, `n` not ready, `h` with a host name.
    fn ready_pods(cluster_ip: &str, words: &str) -> String {
        let of_word = |word: &str| {
            let status =
                |letter: char, if_so: &str, otherwise: &str| if word.contains(letter) { if_so } else { otherwise }.to_owned();
            let conditions = json!([
                { "type": "Ready", "status": status('n', "False", "True") },
                { "type": LOST_CONDITION, "status": status('l', "True", "False") },
            ]);
            let spec = json!({ "nodeName": status('u', "gone", "here"), "hostname": status('h', "db", ""), "subdomain": "web" });
            pod(word, "10.1.0.1", json!({ "spec": spec, "status": { "conditions": conditions } }))
        };
        let mut pods: Vec<_> = words.split(' ').map(of_word).collect();
        withdraw(&service(json!({ "spec": { "clusterIP": cluster_ip } })), &mut pods, |node| node == "gone");
        pods.iter().filter(|pod| is_ready(pod)).map(|pod| name(&pod.metadata)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_service_keeps_the_ready_pods_that_are_most_likely_to_respond() {
        for (pods, expected) in [("a u ul l", "a"), ("n u ul", "u ul"), ("n u l", "l"), ("n un", ""), ("a uh", "a")] {
            assert_eq!(ready_pods("10.0.0.1", pods), expected, "{pods}");
        }
    }

    #[test]
    fn a_pod_keeps_its_own_dns_name() {
        assert_eq!(ready_pods("None", "h uh u"), "h uh");
    }
}
