//! Finds what would not survive the loss of a zone. No I/O.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
};

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod, PodSpec};
use kube::ResourceExt;
use serde::Serialize;
use trireme_controlloop::{
    ObjectKey,
    meta::{controller_of, is_deleting, name, namespace},
};
use trireme_primitives::{plural::counted, zones::ZONE_LABEL};

use crate::{
    nodes::{NodeTerm, is_ready},
    pod_claims::PodClaims,
    pod_summary::PodSummary,
    zones::{Demand, Room, Zone, ZoneStatus, zone_label},
};

pub struct Cluster {
    pub nodes: Vec<Node>,
    pub pods: Vec<Pod>,
    pub claims: Vec<PersistentVolumeClaim>,
    pub volumes: Vec<PersistentVolume>,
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

/// A pod that runs on a node, and belongs to no DaemonSet.
struct Placed<'a> {
    pod: &'a Pod,
    spec: &'a PodSpec,
    summary: PodSummary,
    zone: &'a str,
    workload: String,
}

impl Cluster {
    pub fn reports(&self) -> Vec<ZoneReport> {
        let unfinished = self.pods.iter().filter(|pod| !matches!(phase(pod), "Succeeded" | "Failed"));
        let summaries: Vec<PodSummary> = unfinished.clone().map(PodSummary::of).collect();
        let room = Room::of(self.nodes.iter().filter(|node| is_ready(node)), &summaries);
        let zone_of_node: HashMap<&str, &str> = self.nodes.iter().map(|node| (name(&node.metadata), zone_label(node))).collect();
        let mut placed: Vec<Placed<'_>> = unfinished.filter_map(|pod| place(pod, &zone_of_node)).collect();
        placed.sort_by_key(|placed| Reverse(placed.spec.priority.unwrap_or(0)));
        let volumes = self.volumes_by_claim();
        let zones = self.zones.iter().map(|zone| &zone.status).filter(|zone| !zone.label.is_empty());
        let report = |zone: &ZoneStatus| ZoneReport {
            zone: zone.label.clone(),
            risks: self
                .quorum_risk(zone)
                .into_iter()
                .chain(self.pod_risks(&zone.label, &placed, &volumes, room.clone()))
                .collect(),
            slow_failover: zone.conditions.iter().find(|it| it.status == "False" && zone.nodes > 0).map(|it| it.message.clone()),
        };
        zones.map(report).collect()
    }

    fn volumes_by_claim(&self) -> HashMap<ObjectKey, &PersistentVolume> {
        let by_name: HashMap<&str, &PersistentVolume> = self.volumes.iter().map(|it| (name(&it.metadata), it)).collect();
        let volume = |claim: &PersistentVolumeClaim| by_name.get(claim.spec.as_ref()?.volume_name.as_deref()?).copied();
        self.claims.iter().filter_map(|claim| Some((ObjectKey::of(claim), volume(claim)?))).collect()
    }

    fn quorum_risk(&self, zone: &ZoneStatus) -> Option<Risk> {
        let all: usize = self.zones.iter().map(|zone| zone.status.masters.len()).sum();
        let here = zone.masters.len();
        let message = format!("it has {here} of {all} masters; without them, the API stops and no pod is replaced");
        zone.is_needed_for_quorum(all).then(|| Risk { kind: RiskKind::Quorum, subject: "masters".to_owned(), message })
    }

    /// `placed` is ordered by priority.
    fn pod_risks(
        &self,
        zone: &str,
        placed: &[Placed<'_>],
        volumes: &HashMap<ObjectKey, &PersistentVolume>,
        mut room: Room,
    ) -> Vec<Risk> {
        let mut by_zone: HashMap<&str, HashMap<&str, usize>> = HashMap::new();
        for pod in placed {
            *by_zone.entry(&pod.workload).or_default().entry(pod.zone).or_default() += 1;
        }
        let other_zones: BTreeSet<&str> = self.nodes.iter().map(zone_label).filter(|other| ![zone, ""].contains(other)).collect();
        let mut affected: BTreeMap<(RiskKind, &str), usize> = BTreeMap::new();
        for pod in placed.iter().filter(|pod| pod.zone == zone) {
            let counts = &by_zone[pod.workload.as_str()];
            let obstacle = if self.is_tied_to_zone(pod, volumes) {
                Some(RiskKind::Volume)
            } else if spread_rule_forbids_replacement(pod, counts, &other_zones) {
                Some(RiskKind::SpreadRule)
            } else if !room.take(&Demand::of(&pod.summary, pod.spec), |other| other != zone) {
                Some(RiskKind::NoRoom)
            } else {
                None
            };
            for kind in obstacle.into_iter().chain((counts.len() == 1).then_some(RiskKind::AllReplicas)) {
                *affected.entry((kind, &pod.workload)).or_default() += 1;
            }
        }
        let risk = |((kind, workload), pods): ((RiskKind, &str), usize)| Risk {
            kind,
            subject: workload.to_owned(),
            message: describe(kind, pods),
        };
        affected.into_iter().map(risk).collect()
    }

    fn is_tied_to_zone(&self, pod: &Placed<'_>, volumes: &HashMap<ObjectKey, &PersistentVolume>) -> bool {
        let fits_elsewhere = |volume: &PersistentVolume| {
            let required = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref());
            let Some(required) = required else { return true };
            let terms: Vec<NodeTerm> = required.node_selector_terms.iter().map(NodeTerm::new).collect();
            let mut others = self.nodes.iter().filter(|node| zone_label(node) != pod.zone);
            others.any(|node| terms.iter().any(|term| term.matches(name(&node.metadata), node.labels())))
        };
        let claims = PodClaims::of(pod.spec);
        let keys = claims.0.iter().map(|claim| claim.key(namespace(&pod.pod.metadata), name(&pod.pod.metadata)));
        keys.filter_map(|key| volumes.get(&key)).any(|volume| !fits_elsewhere(volume))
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

/// By default, a lost zone still counts for the skew, with no pods.
fn spread_rule_forbids_replacement(pod: &Placed<'_>, by_zone: &HashMap<&str, usize>, other_zones: &BTreeSet<&str>) -> bool {
    let free_places =
        |skew: usize| other_zones.iter().map(|zone| skew.saturating_sub(by_zone.get(zone).copied().unwrap_or(0))).sum::<usize>();
    pod.spec.topology_spread_constraints.iter().flatten().any(|rule| {
        rule.topology_key == ZONE_LABEL
            && rule.when_unsatisfiable == "DoNotSchedule"
            && rule.node_taints_policy.as_deref() != Some("Honor")
            && usize::try_from(rule.max_skew).is_ok_and(|skew| free_places(skew) < by_zone[pod.zone])
    })
}

fn place<'a>(pod: &'a Pod, zone_of_node: &HashMap<&str, &'a str>) -> Option<Placed<'a>> {
    let spec = pod.spec.as_ref().filter(|_| !is_deleting(&pod.metadata))?;
    let zone = zone_of_node.get(spec.node_name.as_deref()?)?;
    let hash = pod.labels().get("pod-template-hash");
    let (kind, owner) = match controller_of(&pod.metadata) {
        Some(owner) if ["DaemonSet", "Node"].contains(&owner.kind.as_str()) => return None,
        Some(owner) => match hash.and_then(|hash| owner.name.strip_suffix(hash.as_str())?.strip_suffix('-')) {
            Some(deployment) => ("deployment".to_owned(), deployment),
            None => (owner.kind.to_lowercase(), owner.name.as_str()),
        },
        None => ("pod".to_owned(), name(&pod.metadata)),
    };
    let workload = format!("{}/{kind}/{owner}", namespace(&pod.metadata));
    Some(Placed { pod, spec, summary: PodSummary::of(pod), zone, workload })
}

fn phase(pod: &Pod) -> &str {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    fn all<K: DeserializeOwned>(objects: impl IntoIterator<Item = Value>) -> Vec<K> {
        objects.into_iter().map(|object| serde_json::from_value(object).unwrap()).collect()
    }

    fn pods(kind: &str, owner: &str, nodes: &str, spec: Value) -> Vec<Value> {
        let owners = json!([{ "apiVersion": "apps/v1", "kind": kind, "name": owner, "uid": owner, "controller": true }]);
        let pod = |node: char| {
            let mut spec = spec.clone();
            spec["nodeName"] = json!(node);
            let labels = json!({ "pod-template-hash": "5d" });
            json!({ "metadata": { "name": "p", "namespace": "n", "labels": labels, "ownerReferences": owners }, "spec": spec })
        };
        nodes.chars().map(pod).collect()
    }

    #[test]
    fn each_kind_of_risk_is_found_for_its_zone() {
        let status =
            json!({ "conditions": [{ "type": "Ready", "status": "True" }], "allocatable": { "cpu": "2", "pods": "99" } });
        let node = |name| json!({ "metadata": { "name": name, "labels": { ZONE_LABEL: name } }, "status": status });
        let spread = |taints: Value| {
            let rule = json!({ "topologyKey": ZONE_LABEL, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": taints });
            json!({ "topologySpreadConstraints": [rule] })
        };
        let large = json!({ "containers": [{ "name": "c", "resources": { "requests": { "cpu": "1500m" } } }] });
        let in_b =
            json!({ "nodeSelectorTerms": [{ "matchExpressions": [{ "key": ZONE_LABEL, "operator": "In", "values": ["b"] }] }] });
        let cluster = Cluster {
            nodes: all(["a", "b", "c"].map(node)),
            pods: all([
                pods("ReplicaSet", "web-5d", "abc", spread(json!("Honor"))),
                pods("DaemonSet", "logs", "a", json!({})),
                pods("ReplicaSet", "cache-5d", "aa", json!({})),
                pods(
                    "StatefulSet",
                    "db",
                    "b",
                    json!({ "volumes": [{ "name": "v", "persistentVolumeClaim": { "claimName": "c" } }] }),
                ),
                pods("ReplicaSet", "strict", "abc", spread(Value::Null)),
                pods("ReplicaSet", "few", "ab", spread(Value::Null)),
                pods("ReplicaSet", "large-5d", "abc", large),
            ]
            .concat()),
            claims: all([json!({ "metadata": { "name": "c", "namespace": "n" }, "spec": { "volumeName": "v" } })]),
            volumes: all([json!({ "metadata": { "name": "v" }, "spec": { "nodeAffinity": { "required": in_b } } })]),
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
            "b n/statefulset/db: its only pod is here",
            "b n/statefulset/db: a volume ties 1 pod to this zone",
            "b n/replicaset/strict: a topology spread constraint would keep 1 pod Pending; set `nodeTaintsPolicy: Honor`",
            "b n/deployment/large: no node in another zone fits 1 pod",
        ];
        assert_eq!(lines, expected);
    }
}
