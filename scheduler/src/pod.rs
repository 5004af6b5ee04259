//! A pod as the scheduler sees it. Each update from the API server is parsed once.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::{api::core::v1 as core, apimachinery::pkg::api::resource::Quantity};
use trireme_controlloop::{ObjectKey, meta::annotation};
use trireme_placement::{
    nodes::{HostPort, LabelMap, NodeAffinity, NodeTerm, Toleration, host_ports},
    pod_claims::PodClaims,
};
use trireme_primitives::{
    pod_resources::pod_requests,
    zones::{LOST_CONDITION, NO_PREEMPTION},
};

use crate::{
    constraints::{AffinityTerm, SpreadConstraint},
    pod_devices::PodDevices,
    pod_disks::PodDisks,
    profile::Profile,
    resize::effective_spec,
    resources::Resources,
};

/// The requests that scores assume for a container without any (Kubernetes' `GetNonzeroRequests`).
const DEFAULT_CPU_MILLI: i64 = 100;
const DEFAULT_MEMORY_BYTES: i64 = 200 * 1024 * 1024;

/// What label selectors see of a pod. Pods of the same class match the same selectors.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PodClass {
    pub namespace: Arc<str>,
    pub labels: LabelMap,
}

/// Affinity to, and anti-affinity against, other pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodAffinity {
    pub required: Vec<AffinityTerm>,
    pub required_anti: Vec<AffinityTerm>,
    /// Weight and term. A negative weight means anti-affinity.
    pub preferred: Vec<(i64, AffinityTerm)>,
}

impl PodAffinity {
    fn new(spec: &core::PodSpec, namespace: &str, labels: &LabelMap) -> Self {
        let mut affinity = Self::default();
        let Some(object) = &spec.affinity else { return affinity };
        let term = |term: &core::PodAffinityTerm| AffinityTerm::new(term, namespace, labels);
        let weighted = |terms: &Option<Vec<core::WeightedPodAffinityTerm>>, sign: i64| -> Vec<(i64, AffinityTerm)> {
            terms.iter().flatten().map(|each| (sign * i64::from(each.weight), term(&each.pod_affinity_term))).collect()
        };
        if let Some(wanted) = &object.pod_affinity {
            affinity.required = wanted.required_during_scheduling_ignored_during_execution.iter().flatten().map(term).collect();
            affinity.preferred = weighted(&wanted.preferred_during_scheduling_ignored_during_execution, 1);
        }
        if let Some(unwanted) = &object.pod_anti_affinity {
            affinity.required_anti =
                unwanted.required_during_scheduling_ignored_during_execution.iter().flatten().map(term).collect();
            affinity.preferred.extend(weighted(&unwanted.preferred_during_scheduling_ignored_during_execution, -1));
        }
        affinity
    }

    pub fn is_empty(&self) -> bool {
        self.required.is_empty() && self.required_anti.is_empty() && self.preferred.is_empty()
    }
}

/// The parts of a Pod object that matter for scheduling.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodInfo {
    pub uid: Arc<str>,
    pub name: Arc<str>,
    pub class: Arc<PodClass>,
    pub priority: i32,
    /// False with `preemptionPolicy: Never`, and for the early replacement of a lost pod.
    pub may_preempt: bool,
    pub requests: Resources,
    /// CPU and memory requests for scores, with defaults for containers without any.
    pub scored_cpu_milli: i64,
    pub scored_memory_bytes: i64,
    pub host_ports: Vec<HostPort>,
    /// The PersistentVolumeClaims. The pod's ResourceClaims are in `devices`.
    pub pvcs: PodClaims,
    pub disks: PodDisks,
    pub devices: PodDevices,
    /// `spec.nodeName`: the node to which the pod is already bound.
    pub node_name: Option<Arc<str>>,
    pub node_affinity: NodeAffinity,
    pub tolerations: Vec<Toleration>,
    pub affinity: PodAffinity,
    pub spread: Vec<SpreadConstraint>,
    /// The names of the containers' images, as [`normalized_image`] makes them.
    pub images: Vec<Arc<str>>,
    pub gated: bool,
    /// Only matters while the pod has no node.
    pub profile: Arc<Profile>,
    /// The pod's PodGroup.
    pub group: Option<ObjectKey>,
    /// The uid of the controller that owns the pod. Pods of one controller are spread by default.
    pub controller: Option<Arc<str>>,
    /// It is being deleted, or is being replaced because its machine is lost. Either way, it does not count for spreading.
    pub terminating: bool,
    pub generation: i64,
    pub created: Timestamp,
    /// When the node started the pod. Before that, the time of its creation.
    pub started: Timestamp,
    /// The size as JSON of the fields that this is made of and that can be long.
    pub size_bytes: usize,
}

fn is_from_api(volume: &core::Volume) -> bool {
    volume.projected.is_some() || volume.config_map.is_some() || volume.secret.is_some()
}

fn size_bytes(labels: &LabelMap, spec: &core::PodSpec) -> usize {
    let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    let containers: Vec<_> = containers.map(|container| (&container.image, &container.ports, &container.resources)).collect();

    let volumes: Vec<_> = spec.volumes.iter().flatten().filter(|volume| !is_from_api(volume)).collect();
    let placement = (&spec.node_selector, &spec.affinity, &spec.tolerations, &spec.topology_spread_constraints);
    serde_json::to_vec(&(labels, containers, volumes, &spec.resource_claims, placement)).map_or(0, |json| json.len())
}

fn is_lost(pod: &core::Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == LOST_CONDITION && condition.status == "True")
}

impl PodInfo {
    /// Returns `None` if the object has no spec, namespace, name or uid, which stored pods always have.
    pub fn new(pod: &core::Pod, profile: &Arc<Profile>) -> Option<Self> {
        let meta = &pod.metadata;
        let spec = &*effective_spec(pod, pod.spec.as_ref()?);
        let namespace = meta.namespace.as_deref()?;
        let labels = meta.labels.clone().unwrap_or_default();
        let created = meta.creation_timestamp.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0);
        let started = pod.status.as_ref().and_then(|status| status.start_time.as_ref()).map_or(created, |time| time.0);
        let requests = Resources::requested(&pod_requests(spec));
        let (scored_cpu_milli, scored_memory_bytes) = scored_requests(spec, &requests);
        let group = spec.scheduling_group.as_ref().and_then(|group| group.pod_group_name.as_deref());
        let controller = meta
            .owner_references
            .iter()
            .flatten()
            .find(|owner| owner.controller == Some(true))
            .map(|owner| owner.uid.as_str().into());
        Some(Self {
            uid: meta.uid.as_deref()?.into(),
            name: meta.name.as_deref()?.into(),
            priority: spec.priority.unwrap_or(0),
            may_preempt: spec.preemption_policy.as_deref() != Some("Never") && annotation(meta, NO_PREEMPTION).is_none(),
            requests,
            scored_cpu_milli,
            scored_memory_bytes,
            host_ports: host_ports(spec),
            pvcs: PodClaims::of(spec),
            disks: PodDisks::new(spec, namespace),
            devices: PodDevices::new(spec, pod.status.as_ref()),
            node_name: spec.node_name.as_deref().filter(|name| !name.is_empty()).map(Into::into),
            node_affinity: NodeAffinity::new(spec),
            tolerations: spec.tolerations.iter().flatten().filter_map(Toleration::new).collect(),
            affinity: PodAffinity::new(spec, namespace, &labels),
            spread: spec.topology_spread_constraints.iter().flatten().map(|each| SpreadConstraint::new(each, &labels)).collect(),
            images: spec.containers.iter().filter_map(|container| container.image.as_deref().map(normalized_image)).collect(),
            gated: spec.scheduling_gates.as_ref().is_some_and(|gates| !gates.is_empty()),
            profile: Arc::clone(profile),
            group: group.map(|name| ObjectKey::new(namespace, name)),
            controller,
            terminating: meta.deletion_timestamp.is_some() || is_lost(pod),
            generation: meta.generation.unwrap_or(0),
            size_bytes: size_bytes(&labels, spec),
            class: Arc::new(PodClass { namespace: namespace.into(), labels }),
            created,
            started,
        })
    }

    pub fn namespace(&self) -> &str {
        &self.class.namespace
    }

    pub fn labels(&self) -> &LabelMap {
        &self.class.labels
    }

    /// The weights and terms of the preferred node affinity, including the profile's added affinity.
    pub fn preferred_node_terms(&self) -> impl Iterator<Item = &(i64, NodeTerm)> {
        self.node_affinity.preferred.iter().chain(&self.profile.added_affinity.preferred)
    }

    /// Everything that filters, scores and preemption read of a pod without claims, except for its relations to other pods.
    pub fn needs(&self) -> impl PartialEq + std::fmt::Debug {
        let amounts = (self.scored_cpu_milli, self.scored_memory_bytes, &self.requests, &self.host_ports);
        (amounts, self.priority, self.may_preempt, &self.images, &self.node_affinity, &self.tolerations, &self.profile.name)
    }

    /// Whether the pod's volumes can rule out nodes.
    pub fn has_volumes(&self) -> bool {
        !self.pvcs.0.is_empty() || !self.disks.is_empty()
    }

    pub fn pvc_keys(&self) -> impl Iterator<Item = ObjectKey> {
        self.pvcs.0.iter().map(|claim| claim.key(self.namespace(), &self.name))
    }

    /// `namespace/name`.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.class.namespace, self.name)
    }
}

/// Whether all containers have ended, so that the pod no longer uses resources.
pub fn has_ended(pod: &core::Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

fn requests_cpu_and_memory(container: &core::Container) -> bool {
    let requests = container.resources.as_ref().and_then(|resources| resources.requests.as_ref());
    requests.is_some_and(|requests| requests.contains_key("cpu") && requests.contains_key("memory"))
}

fn scored_requests(spec: &core::PodSpec, requests: &Resources) -> (i64, i64) {
    if spec.containers.iter().chain(spec.init_containers.iter().flatten()).all(requests_cpu_and_memory) {
        return (requests.cpu_milli, requests.memory_bytes);
    }
    let mut filled = spec.clone();
    let containers = filled.containers.iter_mut().chain(filled.init_containers.iter_mut().flatten());
    for container in containers {
        let resources = container.resources.get_or_insert_default();
        let requests = resources.requests.get_or_insert_default();
        requests.entry("cpu".to_owned()).or_insert_with(|| Quantity(format!("{DEFAULT_CPU_MILLI}m")));
        requests.entry("memory".to_owned()).or_insert_with(|| Quantity(DEFAULT_MEMORY_BYTES.to_string()));
    }
    let requests = Resources::requested(&pod_requests(&filled));
    (requests.cpu_milli, requests.memory_bytes)
}

/// The image's name, with `:latest` added if it has neither a tag nor a digest.
pub fn normalized_image(name: &str) -> Arc<str> {
    let last = name.rsplit('/').next().unwrap_or(name);
    if last.contains(':') || name.contains('@') { name.into() } else { format!("{name}:latest").into() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn during_a_resize_the_highest_request_counts() {
        for (desired, allocated, actual, reason, expected) in [
            ("1", "2", "2", "", 2000),
            ("1", "1", "2", "", 2000),
            ("10", "2", "2", "Deferred", 10_000),
            ("9", "3", "2", "Infeasible", 3000),
        ] {
            let container = json!({ "name": "c", "allocatedResources": { "cpu": allocated }, "resources": { "requests": { "cpu": actual } } });
            let pod = json!({
                "metadata": { "namespace": "n", "name": "p", "uid": "u", "generation": 2 },
                "spec": { "containers": [{ "name": "c", "resources": { "requests": { "cpu": desired } } }] },
                "status": { "containerStatuses": [container], "conditions": [{ "type": "PodResizePending", "reason": reason }] },
            });
            let pod = PodInfo::new(&serde_json::from_value(pod).unwrap(), &Arc::default()).unwrap();
            assert_eq!(pod.requests.cpu_milli, expected);
        }
    }
}
