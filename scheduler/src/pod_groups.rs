//! PodGroups: pods that get their nodes together or not at all, and that may have to share a domain such as a zone.

use std::{collections::HashMap, sync::Arc, time::Duration};

use k8s_openapi::api::scheduling::v1alpha2::PodGroup;
use trireme_controlloop::ObjectKey;

use crate::{
    cluster::Cluster,
    diagnosis::Diagnosis,
    node::NodeIndex,
    pod::PodInfo,
    reservation::Reservation,
    schedule::{Decision, ScheduleAlgorithm},
};

/// What the scheduler knows about a PodGroup. Its spec cannot change.
#[derive(Debug)]
pub struct Group {
    uid: Option<String>,
    min_count: usize,
    topology_key: Option<Arc<str>>,
    /// Whether it has `resourceClaims` of its own, which are not supported.
    pub has_claims: bool,
    /// Each attempt involves all pods of the group, so the group has a back-off of its own.
    pub retry_at: Duration,
    pub reported: Reported,
}

/// What this scheduler has written to a group's condition `PodGroupScheduled`.
#[derive(Clone, Copy, Debug)]
pub enum Reported {
    Nothing,
    Unschedulable,
    Scheduled,
}

/// Why too few pods of a group fit.
#[derive(Debug, thiserror::Error)]
pub enum PlacementError {
    /// `diagnosis` is for the pod whose failure has ended the attempt.
    #[error("only {fitting} of {needed} pods fit: {}", .diagnosis.message(None))]
    TooFewFit { fitting: usize, needed: usize, diagnosis: Box<Diagnosis> },
    /// The free resources rule out every domain without a trial.
    #[error("0/{domains} placements are available: not enough room in one {topology_key}")]
    NoDomainHasRoom { domains: usize, topology_key: Arc<str> },
    #[error("no {topology_key} has room for the group; in the last one, {last}")]
    AllDomainsFailed { topology_key: Arc<str>, last: Box<PlacementError> },
}

#[derive(Debug, Default)]
pub struct Groups(pub HashMap<ObjectKey, Group>);

impl Groups {
    /// Returns whether the group is new.
    pub fn set(&mut self, object: &PodGroup) -> bool {
        let key = ObjectKey::of(object);
        if self.0.get(&key).is_some_and(|known| known.uid == object.metadata.uid) {
            return false;
        }
        let gang = object.spec.scheduling_policy.gang.as_ref();
        let topology = object.spec.scheduling_constraints.as_ref().and_then(|constraints| constraints.topology.as_ref()?.first());
        let group = Group {
            uid: object.metadata.uid.clone(),
            min_count: gang.and_then(|gang| usize::try_from(gang.min_count).ok()).unwrap_or(1),
            topology_key: topology.map(|topology| topology.key.as_str().into()),
            has_claims: object.spec.resource_claims.as_ref().is_some_and(|claims| !claims.is_empty()),
            retry_at: Duration::ZERO,
            reported: Reported::Nothing,
        };
        self.0.insert(key, group);
        true
    }
}

impl Group {
    /// How many more pods must get a node at once.
    pub fn needed(&self, key: &ObjectKey, cluster: &Cluster) -> usize {
        self.min_count.saturating_sub(cluster.groups.count(key)).max(1)
    }

    pub fn has_topology(&self) -> bool {
        self.topology_key.is_some()
    }

    /// Reserves nodes for at least as many of the `pods` as are [needed](Self::needed), or for none.
    pub fn place(
        &self,
        key: &ObjectKey,
        pods: &[Arc<PodInfo>],
        algorithm: &mut ScheduleAlgorithm,
        cluster: &mut Cluster,
    ) -> Result<Vec<Reservation>, PlacementError> {
        let needed = self.needed(key, cluster);
        let Some(topology_key) = &self.topology_key else {
            return reserve_all(pods, needed, algorithm, cluster, |algorithm, pod, cluster| algorithm.schedule(pod, cluster));
        };
        let domains = algorithm.domains(topology_key, cluster);
        let mut placements: Vec<&[NodeIndex]> = match cluster.groups.nodes(key).find_map(|node| domains.domain_of(node)) {
            Some(domain_of_earlier_pods) => vec![&domains.nodes[domain_of_earlier_pods]],
            None => domains.nodes.iter().map(Vec::as_slice).collect(),
        };
        let mut error = PlacementError::NoDomainHasRoom { domains: placements.len(), topology_key: Arc::clone(topology_key) };
        let smallest = SmallestRequests::among(pods);
        // The emptiest domain comes first, so that groups spread.
        placements.retain(|nodes| smallest.fitting(nodes, cluster) >= needed);
        placements.sort_by_cached_key(|nodes| std::cmp::Reverse(smallest.fitting(nodes, cluster)));
        for nodes in placements {
            match reserve_all(pods, needed, algorithm, cluster, |algorithm, pod, cluster| {
                algorithm.schedule_among(pod, cluster, nodes)
            }) {
                Ok(reservations) => return Ok(reservations),
                Err(last) => {
                    error = PlacementError::AllDomainsFailed { topology_key: Arc::clone(topology_key), last: Box::new(last) }
                }
            }
        }
        Err(error)
    }
}

fn reserve_all(
    pods: &[Arc<PodInfo>],
    needed: usize,
    algorithm: &mut ScheduleAlgorithm,
    cluster: &mut Cluster,
    schedule: impl Fn(&mut ScheduleAlgorithm, &Arc<PodInfo>, &mut Cluster) -> Decision,
) -> Result<Vec<Reservation>, PlacementError> {
    let mut reservations = Vec::new();
    let mut failures = 0;
    for pod in pods {
        let decision = schedule(algorithm, pod, cluster);
        match Reservation::assume(pod, decision, cluster, algorithm.rng()) {
            Ok(reservation) => reservations.push(reservation),
            Err(_) if failures + needed < pods.len() => failures += 1,
            Err(diagnosis) => {
                let fitting = reservations.len();
                for reservation in reservations {
                    reservation.cancel(cluster);
                }
                return Err(PlacementError::TooFewFit { fitting, needed, diagnosis: Box::new(diagnosis) });
            }
        }
    }
    Ok(reservations)
}

/// The smallest requests among some pods. They rule out most domains without a trial.
struct SmallestRequests {
    cpu_milli: i64,
    memory_bytes: i64,
}

impl SmallestRequests {
    fn among(pods: &[Arc<PodInfo>]) -> Self {
        Self {
            cpu_milli: pods.iter().map(|pod| pod.requests.cpu_milli).min().unwrap_or(0),
            memory_bytes: pods.iter().map(|pod| pod.requests.memory_bytes).min().unwrap_or(0),
        }
    }

    /// At most this many of the pods fit on the nodes.
    fn fitting(&self, nodes: &[NodeIndex], cluster: &Cluster) -> usize {
        let on_each = nodes.iter().filter_map(|index| cluster.node(*index)).map(|(node, spec)| {
            let by_cpu = (spec.allocatable.cpu_milli - node.requested.cpu_milli).checked_div(self.cpu_milli);
            let by_memory = (spec.allocatable.memory_bytes - node.requested.memory_bytes).checked_div(self.memory_bytes);
            let pods = by_cpu.into_iter().chain(by_memory).fold(spec.max_pods - node.pods.len() as i64, i64::min);
            usize::try_from(pods).unwrap_or(0)
        });
        on_each.fold(0, usize::saturating_add)
    }
}
