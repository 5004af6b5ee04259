//! What would be lost with a machine, and therefore keeps it. No I/O.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Node;
use trireme_controlloop::{
    ObjectKey,
    claim::selector_matches,
    meta::{annotation, controller_of, name, namespace},
};
use trireme_placement::{
    disruption_budget::DisruptionBudget,
    eviction_marks::{SAFE_TO_EVICT, is_protected},
    local_volumes,
    local_volumes::is_local,
    nodes::{LabelMap, NodeTerm},
    pod_summary::PodSummary,
    volumes::{Volume, VolumeExt},
};

use crate::context::Voter;

/// The annotations of Kubernetes' cluster autoscaler, which many charts set.
const SAFE_TO_EVICT_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
const SCALE_DOWN_DISABLED: &str = "cluster-autoscaler.kubernetes.io/scale-down-disabled";
pub const SYSTEM_NAMESPACE: &str = "kube-system";
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";

/// What the cluster has that can be tied to a machine.
pub struct Obstacles {
    pub voters: Vec<Voter>,
    pub volumes: Vec<Arc<Volume>>,
    /// The disruption budgets in `kube-system`.
    pub system_budgets: Vec<Arc<DisruptionBudget>>,
    /// Then the masters may be the ones that are cut off.
    pub are_most_silent: bool,
}

impl Obstacles {
    /// Why the machine must not be destroyed, in whichever phase it is. Its Node may have been deleted.
    pub fn to_removal(&self, machine: &str, node: Option<&Node>) -> Option<String> {
        if node.is_some_and(|node| annotation(&node.metadata, SCALE_DOWN_DISABLED) == Some("true")) {
            return Some(format!("it has the annotation {SCALE_DOWN_DISABLED}"));
        }
        if self.voters.iter().any(|voter| voter.name == machine || node.is_some_and(|node| voter.runs_on(node))) {
            return Some("a master runs on it".to_owned());
        }
        let labels = node.and_then(|node| node.metadata.labels.as_ref());
        let volume = self.volumes.iter().find(|volume| may_have_data(volume) && is_on(volume, machine, labels))?;
        Some(format!("the volume {} is on its disk", name(&volume.metadata)))
    }

    /// Why a drain of the node must not begin. `pods` are those that would have to move.
    pub fn to_drain(&self, node: &Node, pods: &[Arc<PodSummary>]) -> Option<String> {
        self.to_removal(name(&node.metadata), Some(node)).or_else(|| pods.iter().find_map(|pod| self.to_eviction(pod)))
    }

    /// Why an unreachable machine must not be destroyed. It may only be cut off, and its disk may have the only copy of some
    /// data.
    pub fn to_giving_up(&self, node: &Node, pods: &[Arc<PodSummary>]) -> Option<String> {
        if self.are_most_silent {
            return Some("more than half of all nodes are unreachable".to_owned());
        }
        self.to_drain(node, pods)
    }

    /// Such a pod keeps an idle machine, as with the Cluster Autoscaler: it may be the only replica of an add-on that all pods
    /// need.
    pub fn is_unbudgeted_system_pod(&self, pod: &PodSummary) -> bool {
        let mut selectors = self.system_budgets.iter().filter_map(|budget| budget.spec.selector.as_ref());
        namespace(&pod.metadata) == SYSTEM_NAMESPACE
            && annotation(&pod.metadata, SAFE_TO_EVICT) != Some("true")
            && !selectors.any(|selector| selector_matches(selector, pod.metadata.labels.as_ref()))
    }

    fn to_eviction(&self, pod: &PodSummary) -> Option<String> {
        let key = ObjectKey::of(pod);
        // A `hostPath` PersistentVolume needs no node affinity, so only its pod shows where the data is.
        let claims: Vec<ObjectKey> =
            pod.spec.iter().flat_map(|spec| spec.claims.0.iter()).map(|claim| claim.key(&key.namespace, &key.name)).collect();
        let is_claimed = |volume: &Volume| volume.claim_key().is_some_and(|claim| claims.contains(&claim));
        if !claims.is_empty()
            && let Some(volume) = self.volumes.iter().find(|volume| is_local(volume) && is_claimed(volume))
        {
            return Some(format!("the volume {} is on its disk", name(&volume.metadata)));
        }
        if is_protected(&pod.metadata) {
            return Some(format!("the pod {key} is not safe to evict"));
        }
        if annotation(&pod.metadata, SAFE_TO_EVICT) == Some("true") {
            return None;
        }
        if controller_of(&pod.metadata).is_none() {
            return Some(format!("nothing would replace the pod {key}"));
        }
        let disposable = annotation(&pod.metadata, SAFE_TO_EVICT_VOLUMES).unwrap_or_default();
        let volume = pod.writable_host_paths().iter().find(|volume| !is_listed_in(disposable, volume))?;
        Some(format!("the pod {key} writes to the hostPath volume {volume}"))
    }
}

fn is_listed_in(list: &str, volume: &str) -> bool {
    list.split(',').any(|listed| listed.trim() == volume)
}

/// A retained volume keeps its data when its `claimRef` is removed to offer it again.
fn may_have_data(volume: &Volume) -> bool {
    let is_claimed = volume.spec.as_ref().is_some_and(|spec| spec.claim_ref.is_some());
    is_claimed || annotation(&volume.metadata, local_volumes::CREATED).is_some()
}

/// Whether only this machine can reach the volume. `labels` are the labels of its Node, if the Node exists.
fn is_on(volume: &Volume, machine: &str, labels: Option<&LabelMap>) -> bool {
    if let Some(owner) = volume.metadata.labels.as_ref().and_then(|labels| labels.get(local_volumes::NODE_LABEL)) {
        return owner == machine;
    }
    let hostname = labels.and_then(|labels| labels.get(HOSTNAME_LABEL));
    let required = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref());
    required.iter().flat_map(|required| &required.node_selector_terms).any(|term| {
        let requirements = term.match_expressions.iter().chain(&term.match_fields).flatten();
        let mut values = requirements.filter(|one| one.operator == "In").flat_map(|one| one.values.iter().flatten());
        let names_machine = values.any(|value| value == machine || Some(value) == hostname);
        match labels {
            Some(labels) => (names_machine || is_local(volume)) && NodeTerm::new(term).matches(machine, labels),
            None => names_machine,
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn node() -> Node {
        let labels = json!({ HOSTNAME_LABEL: "ip-10-0-0-1", "zone": "a", "rack": "7" });
        from_value(json!({ "metadata": { "name": "m", "labels": labels } })).unwrap()
    }

    fn with_volume(metadata: Value, spec: Value) -> Obstacles {
        let volume = from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
        Obstacles { voters: Vec::new(), volumes: vec![Arc::new(volume)], system_budgets: Vec::new(), are_most_silent: false }
    }

    #[test]
    fn a_volume_with_data_keeps_the_only_machine_that_can_reach_it() {
        let claim = json!({ "namespace": "n", "name": "c" });
        let tied = |source: &str, key: &str, value: &str| {
            let term = json!({ "matchExpressions": [{ "key": key, "operator": "In", "values": [value] }] });
            json!({ "claimRef": claim, source: {}, "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } } })
        };
        let provisioned = |node: &str| json!({ "labels": { local_volumes::NODE_LABEL: node } });
        let mut offered_again = provisioned("m");
        offered_again["annotations"] = json!({ local_volumes::CREATED: "uid" });
        // Whether it keeps the machine while the Node exists, and after the Node is deleted.
        for (metadata, spec, expected) in [
            (provisioned("m"), json!({ "claimRef": claim }), [true, true]),
            (provisioned("other"), json!({ "claimRef": claim }), [false, false]),
            (provisioned("m"), json!({}), [false, false]),
            (offered_again, json!({}), [true, true]),
            (json!({}), tied("local", "metadata.name", "other"), [false, false]),
            (json!({}), tied("local", "rack", "7"), [true, false]),
            (json!({}), tied("csi", HOSTNAME_LABEL, "ip-10-0-0-1"), [true, false]),
            (json!({}), tied("csi", HOSTNAME_LABEL, "m"), [false, true]),
            (json!({}), tied("csi", "zone", "a"), [false, false]),
        ] {
            let case = format!("{metadata} {spec}");
            let obstacles = with_volume(metadata, spec);
            assert_eq!([Some(&node()), None].map(|node| obstacles.to_removal("m", node).is_some()), expected, "{case}");
        }
    }

    #[test]
    fn a_pod_in_kube_system_keeps_an_idle_machine_unless_it_has_a_budget() {
        let budget = json!({ "metadata": {}, "spec": { "selector": { "matchLabels": { "app": "dns" } } } });
        let system_budgets = vec![Arc::new(from_value(budget).unwrap())];
        let obstacles = Obstacles { system_budgets, ..with_volume(json!({}), json!({})) };
        for (metadata, expected) in [
            (json!({ "namespace": SYSTEM_NAMESPACE }), true),
            (json!({ "namespace": SYSTEM_NAMESPACE, "labels": { "app": "dns" } }), false),
            (json!({ "namespace": SYSTEM_NAMESPACE, "annotations": { SAFE_TO_EVICT: "true" } }), false),
            (json!({ "namespace": "shop" }), false),
        ] {
            let pod = from_value(json!({ "metadata": metadata })).unwrap();
            assert_eq!(obstacles.is_unbudgeted_system_pod(&pod), expected, "{metadata}");
        }
    }

    #[test]
    fn a_pod_that_writes_to_the_disk_of_its_machine_keeps_it() {
        let claim = json!({ "namespace": "n", "name": "c" });
        let obstacles = with_volume(json!({ "name": "pv" }), json!({ "claimRef": claim, "hostPath": { "path": "/data" } }));
        let directory = json!({ "name": "v", "hostPath": { "path": "/data" } });
        let socket = json!({ "name": "v", "hostPath": { "path": "/run/a.sock", "type": "Socket" } });
        let claimed = |name: &str| json!({ "name": "v", "persistentVolumeClaim": { "claimName": name } });
        for (volume, read_only, annotations, expected) in [
            (&directory, false, json!({}), Some("the pod n/p writes to the hostPath volume v")),
            (&directory, true, json!({}), None),
            (&directory, false, json!({ SAFE_TO_EVICT: "true" }), None),
            (&directory, false, json!({ SAFE_TO_EVICT_VOLUMES: "cache,v" }), None),
            (&socket, false, json!({}), None),
            (&claimed("c"), false, json!({}), Some("the volume pv is on its disk")),
            (&claimed("remote"), false, json!({}), None),
        ] {
            let owner = json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "s", "uid": "1", "controller": true });
            let metadata = json!({ "namespace": "n", "name": "p", "annotations": annotations, "ownerReferences": [owner] });
            let container = json!({ "name": "c", "volumeMounts": [{ "name": "v", "mountPath": "/v", "readOnly": read_only }] });
            let pod = json!({ "metadata": metadata, "spec": { "containers": [container], "volumes": [volume] } });
            let pods = [Arc::new(from_value(pod.clone()).unwrap())];
            assert_eq!(obstacles.to_drain(&node(), &pods).as_deref(), expected, "{pod}");
        }
    }
}
