//! Deletes the pods of a lost zone so that their owners replace them, and holds those that must stay. A deleted pod remains as
//! Terminating until its node returns and has stopped it.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures::StreamExt;
use k8s_openapi::api::core::v1::Node;
use serde_json::json;
use tokio::time::{Instant, sleep};
use trireme_controlloop::{
    EventKind, ObjectKey,
    meta::{name, uid},
};
use trireme_placement::{
    pod_summary::PodSummary,
    zones::{Demand, ZoneState, ZoneStatus, zone_label},
};

use super::{
    controller::{Controller, Zones},
    policy::{Fate, PodInDownZone, WhenFull, has_own_toleration},
    state::{age, are_most_down},
};
use crate::{
    common::{
        disruption::{delete_disrupted, disruption_target, not_ready},
        pause, pod_status,
        zones::held_pods::Held,
    },
    node_lifecycle::{UNREACHABLE, node_of},
};

/// How long a zone must be lost. Its traffic has gone elsewhere by then, and a network that recovers at once costs no pod.
const MIN_LOST_TIME: Duration = Duration::from_secs(2);
const PASS_INTERVAL: Duration = Duration::from_millis(500);
/// How often to look for room for the pods that wait for it. By then, the replacements of the last time have their nodes.
const ROOM_INTERVAL: Duration = Duration::from_secs(10);
const CONCURRENT_REQUESTS: usize = 16;

struct Candidate {
    pod: Arc<PodSummary>,
    zone: String,
    /// Set if it is replaced only when there is room for that.
    needs_room: Option<Demand>,
}

/// Runs until it is dropped.
pub async fn run(controller: &Controller) {
    let mut current = controller.zones.subscribe();
    let mut next_room_check = Instant::now();
    loop {
        let zones = current.borrow_and_update().clone();
        if are_most_down(zones.values()) {
            controller.context.held_pods.set(Held::All);
        } else {
            let (mut candidates, held) = sort_pods(controller, &zones);
            controller.context.held_pods.set(Held::Only(held));
            // The first ones get the room that is left.
            candidates.sort_by_key(|candidate| Reverse(candidate.pod.spec.as_ref().map_or(0, |spec| spec.priority)));
            if candidates.iter().any(|candidate| candidate.needs_room.is_some()) && Instant::now() >= next_room_check {
                let mut room = controller.room();
                candidates.retain(|candidate| candidate.needs_room.as_ref().is_none_or(|demand| room.take(demand, |_| true)));
                next_room_check = Instant::now() + ROOM_INTERVAL;
            } else {
                candidates.retain(|candidate| candidate.needs_room.is_none());
            }
            let leaving = &controller.context.leaving_pods;
            leaving.set(candidates.iter().map(|candidate| uid(&candidate.pod.metadata).to_owned()).collect());
            futures::stream::iter(candidates).for_each_concurrent(CONCURRENT_REQUESTS, |one| replace(controller, one)).await;
            leaving.set(HashSet::new());
        }
        if zones.values().any(|zone| zone.state.is_down()) {
            sleep(pause::after_pods(controller.pods.count(), PASS_INTERVAL)).await;
        } else if current.changed().await.is_err() {
            return;
        }
    }
}

/// The pods to replace, and the UIDs of those to hold.
fn sort_pods(controller: &Controller, zones: &Zones) -> (Vec<Candidate>, HashSet<String>) {
    let mut candidates = Vec::new();
    let mut held = HashSet::new();
    if !zones.values().any(|zone| zone.state.is_down()) {
        return (candidates, held);
    }
    let nodes = controller.nodes.list();
    let down_zone = |node: &Node| zones.get(zone_label(node)).filter(|zone| zone.state.is_down() && !zone.label.is_empty());
    let zone_of_node: HashMap<&str, &ZoneStatus> =
        nodes.iter().filter_map(|node| Some((name(&node.metadata), down_zone(node)?))).collect();
    // The scheduler must know that it cannot put the new pods there.
    let open_zones: HashSet<&str> = nodes.iter().filter(|node| takes_pods(node)).map(|node| zone_label(node)).collect();
    let now = controller.now();
    for pod in controller.pods.list().into_iter().filter(|pod| pod_status::is_active(pod)) {
        let Some(zone) = node_of(&pod).and_then(|node| zone_of_node.get(node)) else { continue };
        let workload = controller.workloads.of(&pod);
        let policy = controller.workloads.policy(&pod, workload.as_ref());
        let template = workload.as_ref().and_then(|workload| workload.pod_spec());
        let of_pod = pod.spec.as_ref().and_then(|spec| spec.tolerations.as_deref()).unwrap_or_default();
        let of_template = template.and_then(|template| template.tolerations.as_deref()).unwrap_or_default();
        let facts = PodInDownZone {
            on_loss: policy.on_loss,
            has_own_toleration: has_own_toleration(of_pod, of_template),
            may_run_twice: workload.as_ref().is_some_and(|workload| workload.may_run_twice(&pod)),
            zone: zone.state,
            down_for: age(zone, now),
        };
        match facts.fate() {
            Fate::Replace if facts.down_for >= MIN_LOST_TIME && !open_zones.contains(zone.label.as_str()) => {
                let needs_room = template.filter(|_| policy.when_full == WhenFull::Wait).map(|spec| Demand::of(&pod, spec));
                if needs_room.is_some() {
                    held.insert(uid(&pod.metadata).to_owned());
                }
                candidates.push(Candidate { pod, zone: zone.label.clone(), needs_room });
            }
            Fate::Hold => drop(held.insert(uid(&pod.metadata).to_owned())),
            Fate::Replace | Fate::AsInKubernetes => {}
        }
    }
    (candidates, held)
}

fn takes_pods(node: &Node) -> bool {
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    !taints.any(|taint| taint.effect == "NoSchedule" && [UNREACHABLE, "node.kubernetes.io/not-ready"].contains(&&*taint.key))
}

async fn replace(controller: &Controller, Candidate { pod, zone, .. }: Candidate) {
    // A large zone takes a while, and may return meanwhile.
    let is_lost = controller.zones.borrow().get(&zone).is_some_and(|zone| zone.state == ZoneState::Lost);
    let key = ObjectKey::of(&*pod);
    let current = controller.pods.get(&key).filter(|current| current.metadata.uid == pod.metadata.uid);
    let Some(pod) = current.filter(|pod| is_lost && pod_status::is_active(pod)) else { return };
    let message = format!("The zone {zone} is lost; replacing the pod in another zone");
    let mut conditions = vec![disruption_target("ZoneLost", &message, controller.now())];
    if pod_status::is_ready(&pod) {
        conditions.push(not_ready(controller.now()));
    }
    match delete_disrupted(&controller.context.client, &pod, json!({ "conditions": conditions })).await {
        Ok(()) => {
            controller.context.recorder.event(&*pod, EventKind::Warning, "ZoneLost", message);
            controller.context.config.zone_metrics.replaced_pods.inc();
        }
        Err(error) if error.is_conflict() => tracing::debug!(pod = %key, "the pod has changed; retrying"),
        Err(error) => tracing::warn!(%error, "failed to delete a pod in a lost zone; retrying"),
    }
}
