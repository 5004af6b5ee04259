//! Finds what would not survive the loss of a zone, by asking the scheduler's filters where the zone's pods could go. No I/O.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use k8s_openapi::api::core::v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use serde::Serialize;
use trireme_controlloop::{
    ObjectKey,
    meta::{controller_of, name, namespace},
};
use trireme_placement::{
    nodes::{NodeTerm, Taint, TaintEffect, is_ready},
    pod_claims::PodClaims,
    zones::{Zone, ZoneStatus, zone_label},
};
use trireme_primitives::plural::counted;

use crate::{cluster, forecast::Forecast, node::NodeSpec, pod::PodInfo, pod_devices::PodDevices};

const UNREACHABLE_TAINT: &str = "node.kubernetes.io/unreachable";

pub struct Cluster {
    pub nodes: Vec<Node>,
    pub pods: Vec<Pod>,
    pub claims: Vec<PersistentVolumeClaim>,
    pub volumes: Vec<PersistentVolume>,
    pub namespaces: Vec<Namespace>,
    pub zones: Vec<Zone>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ZoneReport {
    pub zone: String,
    pub risks: Vec<Risk>,
    /// Why its loss would be noticed only after Kubernetes' grace period.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_failover: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct Risk {
    pub kind: RiskKind,
    /// `masters`, or a workload as `NAMESPACE/KIND/NAME`.
    pub subject: String,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum RiskKind {
    Quorum,
    AllReplicas,
    Volume,
    SpreadRule,
    NoRoom,
}

/// A pod that is bound to a node, and has not finished.
struct Placed<'a> {
    info: Arc<PodInfo>,
    node: &'a Node,
    /// `None` for a pod that needs no replacement: it is being deleted, or belongs to its node.
    workload: Option<String>,
}

impl Cluster {
    pub fn reports(&self) -> Vec<ZoneReport> {
        let placed = self.placed_pods();
        let volumes = self.volumes_by_claim();
        let zones = self.zones.iter().map(|zone| &zone.status).filter(|zone| !zone.label.is_empty());
        let reports = zones.map(|zone| ZoneReport {
            zone: zone.label.clone(),
            risks: self.quorum_risk(zone).into_iter().chain(self.pod_risks(&zone.label, &placed, &volumes)).collect(),
            slow_failover: zone.conditions.iter().find(|it| it.status == "False" && zone.nodes > 0).map(|it| it.message.clone()),
        });
        reports.collect()
    }

    fn volumes_by_claim(&self) -> HashMap<ObjectKey, &PersistentVolume> {
        let by_name: HashMap<&str, &PersistentVolume> = self.volumes.iter().map(|it| (name(&it.metadata), it)).collect();
        let bound = self.claims.iter().filter_map(|claim| {
            let volume_name = claim.spec.as_ref()?.volume_name.as_deref()?;
            Some((ObjectKey::of(claim), *by_name.get(volume_name)?))
        });
        bound.collect()
    }

    fn quorum_risk(&self, zone: &ZoneStatus) -> Option<Risk> {
        let all: usize = self.zones.iter().map(|zone| zone.status.masters.len()).sum();
        let here = zone.masters.len();
        let message = format!("it has {here} of {all} masters; without them, the API stops and no pod is replaced");
        zone.is_needed_for_quorum(all).then(|| Risk { kind: RiskKind::Quorum, subject: "masters".to_owned(), message })
    }

    /// In the order in which the scheduler would take their replacements, with large pods first among equals.
    fn placed_pods(&self) -> Vec<Placed<'_>> {
        let nodes: HashMap<&str, &Node> = self.nodes.iter().map(|node| (name(&node.metadata), node)).collect();
        let profile = Arc::default();
        let mut placed = Vec::new();
        for pod in self.pods.iter().filter(|pod| !matches!(phase(pod), "Succeeded" | "Failed")) {
            let Some(info) = PodInfo::new(pod, &profile) else { continue };
            let Some(node) = info.node_name.as_deref().and_then(|node| nodes.get(node)) else { continue };
            let workload = if info.terminating { None } else { workload_of(pod) };
            placed.push(Placed { info: Arc::new(info), node, workload });
        }
        placed.sort_by_key(|pod| Reverse((pod.info.priority, pod.info.requests.cpu_milli, pod.info.requests.memory_bytes)));
        placed
    }

    /// The nodes of a lost zone stay, with a taint. So the zone still counts for a topology spread constraint that ignores
    /// taints.
    fn forecast_without(&self, zone: &str, placed: &[Placed<'_>]) -> Forecast {
        let mut view = cluster::Cluster::new();
        for object in &self.namespaces {
            view.set_namespace(name(&object.metadata), object.labels().clone());
        }
        for node in &self.nodes {
            let mut spec = NodeSpec::new(node);
            if zone_label(node) == zone || !is_ready(node) {
                spec.taints.push(Taint {
                    key: UNREACHABLE_TAINT.to_owned(),
                    value: String::new(),
                    effect: TaintEffect::NoSchedule,
                });
                // Even for a pod that tolerates the taint.
                spec.max_pods = 0;
            }
            view.set_node(name(&node.metadata), Arc::new(spec));
        }
        for pod in placed.iter().filter(|pod| zone_label(pod.node) != zone) {
            view.assign(&pod.info, name(&pod.node.metadata));
        }
        Forecast::new(view, Vec::new())
    }

    fn pod_risks(&self, zone: &str, placed: &[Placed<'_>], volumes: &HashMap<ObjectKey, &PersistentVolume>) -> Vec<Risk> {
        let mut forecast = self.forecast_without(zone, placed);
        let (lost, others): (Vec<_>, Vec<_>) = placed.iter().partition(|pod| zone_label(pod.node) == zone);
        let surviving: HashSet<&String> = others.iter().filter_map(|pod| pod.workload.as_ref()).collect();
        let mut affected: BTreeMap<(RiskKind, &str), usize> = BTreeMap::new();
        for pod in lost {
            let Some(workload) = &pod.workload else { continue };
            let obstacle =
                if self.is_tied_to_zone(pod, volumes) { Some(RiskKind::Volume) } else { replace(&pod.info, &mut forecast) };
            if let Some(kind) = obstacle {
                *affected.entry((kind, workload)).or_default() += 1;
            }
            if !surviving.contains(workload) {
                *affected.entry((RiskKind::AllReplicas, workload)).or_default() += 1;
            }
        }
        let risks = affected.into_iter().map(|((kind, workload), pods)| Risk {
            kind,
            subject: workload.to_owned(),
            message: describe(kind, pods),
        });
        risks.collect()
    }

    fn is_tied_to_zone(&self, pod: &Placed<'_>, volumes: &HashMap<ObjectKey, &PersistentVolume>) -> bool {
        let zone = zone_label(pod.node);
        pod.info.pvc_keys().filter_map(|key| volumes.get(&key)).any(|volume| !self.is_reachable_outside(volume, zone))
    }

    fn is_reachable_outside(&self, volume: &PersistentVolume, zone: &str) -> bool {
        let required = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref());
        let Some(required) = required else { return true };
        let terms: Vec<NodeTerm> = required.node_selector_terms.iter().map(NodeTerm::new).collect();
        let mut others = self.nodes.iter().filter(|node| zone_label(node) != zone);
        others.any(|node| terms.iter().any(|term| term.matches(name(&node.metadata), node.labels())))
    }
}

fn describe(kind: RiskKind, pods: usize) -> String {
    let counted = counted(pods, "pod");
    match kind {
        RiskKind::AllReplicas if pods == 1 => "its only pod is here".to_owned(),
        RiskKind::AllReplicas | RiskKind::Quorum => format!("all its {counted} are here"),
        RiskKind::Volume => format!("a volume ties {counted} to this zone"),
        RiskKind::SpreadRule => {
            format!("a topology spread constraint would keep {counted} Pending; set `nodeTaintsPolicy: Honor`")
        }
        RiskKind::NoRoom => format!("no node in another zone fits {counted}"),
    }
}

/// Places a replacement of the pod, or returns why that fails. The forecast knows no claims of volumes or devices.
fn replace(pod: &PodInfo, forecast: &mut Forecast) -> Option<RiskKind> {
    let replacement = PodInfo { node_name: None, pvcs: PodClaims::default(), devices: PodDevices::default(), ..pod.clone() };
    if forecast.add_pod(&Arc::new(replacement.clone())) {
        return None;
    }
    let fits_unconstrained =
        !pod.spread.is_empty() && forecast.would_fit(&Arc::new(PodInfo { spread: Vec::new(), ..replacement }));
    Some(if fits_unconstrained { RiskKind::SpreadRule } else { RiskKind::NoRoom })
}

fn workload_of(pod: &Pod) -> Option<String> {
    let hash = pod.labels().get("pod-template-hash");
    let (kind, owner) = match controller_of(&pod.metadata) {
        Some(owner) if ["DaemonSet", "Node"].contains(&owner.kind.as_str()) => return None,
        Some(owner) => match hash.and_then(|hash| owner.name.strip_suffix(hash.as_str())?.strip_suffix('-')) {
            Some(deployment) => ("deployment".to_owned(), deployment),
            None => (owner.kind.to_lowercase(), owner.name.as_str()),
        },
        None => ("pod".to_owned(), name(&pod.metadata)),
    };
    Some(format!("{}/{kind}/{owner}", namespace(&pod.metadata)))
}

fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;
    use crate::node::ZONE_LABEL;

    fn all<K: DeserializeOwned>(objects: impl IntoIterator<Item = Value>) -> Vec<K> {
        objects.into_iter().map(|object| serde_json::from_value(object).unwrap()).collect()
    }

    fn pods(kind: &str, owner: &str, nodes: &str, spec: Value) -> Vec<Value> {
        let owners = json!([{ "apiVersion": "apps/v1", "kind": kind, "name": owner, "uid": owner, "controller": true }]);
        let pod = |(number, node): (usize, char)| {
            let mut spec = spec.clone();
            spec["nodeName"] = json!(node);
            let labels = json!({ "pod-template-hash": "5d", "app": owner });
            let uid = format!("{owner}-{number}");
            json!({ "metadata": { "name": "p", "namespace": "n", "uid": uid, "labels": labels, "ownerReferences": owners }, "spec": spec })
        };
        nodes.chars().enumerate().map(pod).collect()
    }

    #[test]
    fn each_kind_of_risk_is_found_for_its_zone() {
        let status =
            json!({ "conditions": [{ "type": "Ready", "status": "True" }], "allocatable": { "cpu": "2", "pods": "99" } });
        let node = |name| json!({ "metadata": { "name": name, "labels": { ZONE_LABEL: name } }, "status": status });
        let of = |app: &str| json!({ "matchLabels": { "app": app } });
        let apart = json!({ "requiredDuringSchedulingIgnoredDuringExecution": [{ "topologyKey": ZONE_LABEL, "labelSelector": of("apart") }] });
        let port = json!({ "containers": [{ "name": "c", "ports": [{ "containerPort": 80, "hostPort": 80 }] }] });
        let spread = |app: &str, taints: Value| {
            let rule = json!({
                "topologyKey": ZONE_LABEL, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": taints,
                "labelSelector": of(app),
            });
            json!({ "topologySpreadConstraints": [rule] })
        };
        let large = json!({ "containers": [{ "name": "c", "resources": { "requests": { "cpu": "1500m" } } }] });
        let in_b =
            json!({ "nodeSelectorTerms": [{ "matchExpressions": [{ "key": ZONE_LABEL, "operator": "In", "values": ["b"] }] }] });
        let cluster = Cluster {
            nodes: all(["a", "b", "c"].map(node)),
            pods: all([
                pods("ReplicaSet", "web-5d", "abc", spread("web-5d", json!("Honor"))),
                pods("DaemonSet", "logs", "a", json!({})),
                pods("ReplicaSet", "cache-5d", "aa", json!({})),
                pods(
                    "StatefulSet",
                    "db",
                    "b",
                    json!({ "volumes": [{ "name": "v", "persistentVolumeClaim": { "claimName": "c" } }] }),
                ),
                pods("ReplicaSet", "strict", "abc", spread("strict", Value::Null)),
                pods("ReplicaSet", "few", "ab", spread("few", Value::Null)),
                pods("ReplicaSet", "large-5d", "abc", large),
                pods("ReplicaSet", "apart", "abc", json!({ "affinity": { "podAntiAffinity": apart } })),
                pods("ReplicaSet", "proxy", "abc", port),
            ]
            .concat()),
            claims: all([json!({ "metadata": { "name": "c", "namespace": "n" }, "spec": { "volumeName": "v" } })]),
            volumes: all([json!({ "metadata": { "name": "v" }, "spec": { "nodeAffinity": { "required": in_b } } })]),
            namespaces: Vec::new(),
            zones: all([("a", vec!["m1", "m2"]), ("b", vec!["m3"])]
                .map(|(label, masters)| json!({ "status": { "label": label, "masters": masters } }))),
        };
        let line = |report: &ZoneReport, risk: &Risk| format!("{} {}: {}", report.zone, risk.subject, risk.message);
        let lines: Vec<String> =
            cluster.reports().iter().flat_map(|report| report.risks.iter().map(|risk| line(report, risk))).collect();
        let expected = [
            "a masters: it has 2 of 3 masters; without them, the API stops and no pod is replaced",
            "a n/deployment/cache: all its 2 pods are here",
            "a n/replicaset/strict: a topology spread constraint would keep 1 pod Pending; set `nodeTaintsPolicy: Honor`",
            "a n/deployment/large: no node in another zone fits 1 pod",
            "a n/replicaset/apart: no node in another zone fits 1 pod",
            "a n/replicaset/proxy: no node in another zone fits 1 pod",
            "b n/statefulset/db: its only pod is here",
            "b n/statefulset/db: a volume ties 1 pod to this zone",
            "b n/replicaset/strict: a topology spread constraint would keep 1 pod Pending; set `nodeTaintsPolicy: Honor`",
            "b n/deployment/large: no node in another zone fits 1 pod",
            "b n/replicaset/apart: no node in another zone fits 1 pod",
            "b n/replicaset/proxy: no node in another zone fits 1 pod",
        ];
        assert_eq!(lines, expected);
    }
}
