//! Keeps the state of each zone, and shows it in a `Zone` object, in events and in metrics. A new leader goes on from the
//! objects.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use kube::{
    Api, Resource,
    api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams},
};
use parking_lot::Mutex;
use serde_json::json;
use tokio::{sync::Notify, time::sleep};
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, ObjectKey, crds,
    error::{Doing, is_already_exists, is_not_found},
    meta::name,
};
use trireme_placement::{
    nodes::is_ready,
    pod_summary::PodSummary,
    zones::{Zone, ZoneState, ZoneStatus, zone_label},
};
use trireme_primitives::names::is_dns1123_subdomain;

use super::{
    controller::{CRDS, Controller, Zones},
    evacuation,
    state::{self, Observed},
    suspicion::Suspicion,
};
use crate::{
    common::{pause, pod_status},
    node_lifecycle::{is_unknown, node_of},
};

/// Changes of nodes within this time share one update.
const MIN_PAUSE: Duration = Duration::from_millis(200);
/// How long the numbers of pods and the masters may be out of date.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until it is dropped.
pub async fn run(controller: &Controller, suspicion: &Suspicion, objects: &Informer<Zone>) {
    let nodes_changed = notify_of_node_changes(controller);
    let pods_on_node = count_pods(&controller.pods).await;
    let mut verdict = suspicion.verdict.subscribe();
    let mut evacuation = controller.evacuation.subscribe();
    let mut spread_zones = controller.spread_zones.subscribe();
    let mut zones: Zones = objects.list().iter().map(|zone| (zone.status.label.clone(), zone.status.clone())).collect();
    loop {
        let before = std::mem::take(&mut zones);
        zones = observe(controller, suspicion, &before, &pods_on_node.lock());
        controller.zones.send_replace(Arc::new(zones.clone()));
        announce(controller, objects, &before, &zones);
        if let Err(error) = write_objects(controller, objects, &zones).await {
            tracing::warn!(%error, "failed to write the state of the zones; retrying");
            if matches!(&error, ControllerError::Api { source, .. } if is_not_found(source)) {
                crds::install(&controller.context.client, CRDS).await;
            }
        }
        sleep(pause::after_nodes(controller.nodes.count(), MIN_PAUSE)).await;
        tokio::select! {
            () = nodes_changed.notified() => {}
            () = suspicion.has_new_report.notified() => {}
            _ = verdict.changed() => {}
            _ = evacuation.changed() => {}
            _ = spread_zones.changed() => {}
            () = sleep(REFRESH_INTERVAL) => {}
        }
    }
}

fn notify_of_node_changes(controller: &Controller) -> Arc<Notify> {
    let changed = Arc::new(Notify::new());
    let sender = changed.clone();
    controller.nodes.on_later_change(move |change| {
        let is_same = matches!(change, Change::Updated { old, new }
            if (zone_label(old), is_ready(old), is_unknown(old)) == (zone_label(new), is_ready(new), is_unknown(new)));
        if !is_same {
            sender.notify_one();
        }
    });
    changed
}

/// The number of unfinished pods on each node, from now on.
async fn count_pods(pods: &Informer<PodSummary>) -> Arc<Mutex<HashMap<String, u32>>> {
    fn counted_on(pod: &Arc<PodSummary>) -> Option<&str> {
        if pod_status::is_finished(pod) { None } else { node_of(pod) }
    }
    let counts: Arc<Mutex<HashMap<String, u32>>> = Arc::default();
    let followed = counts.clone();
    pods.on_change(move |change| {
        let (before, after) = match change {
            Change::Added(new) => (None, counted_on(new)),
            Change::Updated { old, new } => (counted_on(old), counted_on(new)),
            Change::Deleted(old) => (counted_on(old), None),
        };
        if before == after {
            return;
        }
        let mut counts = followed.lock();
        if let Some((node, count)) = before.and_then(|node| counts.remove_entry(node)).filter(|(_, count)| *count > 1) {
            counts.insert(node, count - 1);
        }
        if let Some(node) = after {
            *counts.entry(node.to_owned()).or_default() += 1;
        }
    });
    pods.synced().await;
    counts
}

#[derive(Default)]
struct Members {
    observed: Observed,
    pods: u32,
    masters: Vec<String>,
}

fn observe(controller: &Controller, suspicion: &Suspicion, before: &Zones, pods_on_node: &HashMap<String, u32>) -> Zones {
    let nodes = controller.nodes.list();
    let mut members: BTreeMap<String, Members> = BTreeMap::new();
    for node in &nodes {
        let zone = members.entry(zone_label(node).to_owned()).or_default();
        zone.observed.nodes += 1;
        zone.observed.ready += u32::from(is_ready(node));
        zone.observed.unknown += u32::from(is_unknown(node));
        zone.pods += pods_on_node.get(name(&node.metadata)).copied().unwrap_or(0);
    }
    for master in controller.context.config.masters.list() {
        members.entry(master.zone).or_default().masters.push(master.name);
    }
    let mut zones = Zones::new();
    let mut links = suspicion.links(&nodes);
    let evacuation = controller.evacuation.borrow().clone();
    let fast_failover = suspicion.fast_failover(&nodes, members.keys().map(String::as_str));
    for ((label, Members { mut observed, pods, mut masters }), condition) in members.into_iter().zip(fast_failover) {
        let former = before.get(&label).cloned().unwrap_or_default();
        let since = former.since.as_ref().map(|since| since.0);
        observed.is_confirmed_lost = suspicion.verdict.borrow().lost_zones.contains(&label);
        // Nothing moves to nodes without a zone.
        observed.is_spread =
            label.is_empty() || controller.spread_zones.borrow().get(&label).is_some_and(|of| Some(*of) == since);
        masters.sort();
        let mut conditions = vec![condition];
        conditions.extend(evacuation.as_ref().filter(|evacuation| evacuation.zone == label).map(evacuation::condition));
        let links = links.remove(&label).unwrap_or_default();
        let status = state::next(&former, observed, controller.now());
        zones.insert(label.clone(), ZoneStatus { label, pods, masters, links, conditions, ..status });
    }
    zones
}

fn announce(controller: &Controller, objects: &Informer<Zone>, before: &Zones, zones: &Zones) {
    let metrics = &controller.context.config.zone_metrics;
    if metric_series(before) != metric_series(zones) {
        metrics.forget_zones();
    }
    for (label, zone) in zones {
        metrics.show(zone);
        announce_evacuation(controller, objects, before.get(label), zone);
        let Some(former) = before.get(label).filter(|former| former.state != zone.state) else { continue };
        let (kind, reason, message) = match zone.state {
            ZoneState::Lost => (EventKind::Warning, "ZoneLost", "Nodes in the other zones can no longer reach it"),
            ZoneState::Unreachable => (EventKind::Warning, "ZoneUnreachable", "None of its nodes sends heartbeats"),
            ZoneState::Recovering => (EventKind::Normal, "ZoneReturned", "Most of its nodes are ready again"),
            _ if former.state == ZoneState::Recovering && !zone.awaits_pods => {
                (EventKind::Normal, "ZoneRecovered", "Workloads have been rebalanced to it as far as possible")
            }
            ZoneState::Healthy | ZoneState::Degraded => continue,
        };
        tracing::info!(zone = label, state = ?zone.state, "the state of a zone has changed");
        if let Some(object) = objects.get(&ObjectKey::new("", object_name(label))) {
            controller.context.recorder.event(&*object, kind, reason, message);
        }
    }
}

fn metric_series(zones: &Zones) -> Vec<(String, usize)> {
    zones.values().map(|zone| (zone.label.clone(), zone.links.len())).collect()
}

fn announce_evacuation(controller: &Controller, objects: &Informer<Zone>, former: Option<&ZoneStatus>, zone: &ZoneStatus) {
    let (kind, reason, message) = match (former.and_then(ZoneStatus::evacuation), zone.evacuation()) {
        (None, Some(condition)) => (EventKind::Warning, "ZoneEvacuated", condition.message.as_str()),
        (Some(_), None) => (EventKind::Normal, "EvacuationEnded", "Traffic no longer avoids this zone"),
        _ => return,
    };
    if let Some(object) = objects.get(&ObjectKey::new("", object_name(&zone.label))) {
        controller.context.recorder.event(&*object, kind, reason, message);
    }
}

async fn write_objects(controller: &Controller, objects: &Informer<Zone>, zones: &Zones) -> Result<(), ControllerError> {
    let resource = ApiResource::erase::<Zone>(&());
    let api: Api<DynamicObject> = Api::all_with(controller.context.client.clone(), &resource);
    let wanted: BTreeMap<String, &ZoneStatus> = zones.values().map(|zone| (object_name(&zone.label), zone)).collect();
    for (name, status) in &wanted {
        // As JSON, times have only whole seconds.
        let content = json!({ "status": status });
        let written = match objects.get(&ObjectKey::new("", name)) {
            Some(stored) if json!(stored.status) == content["status"] => continue,
            Some(_) => api.patch(name, &PatchParams::default(), &Patch::Merge(content)).await,
            None => api.create(&PostParams::default(), &DynamicObject::new(name, &resource).data(content)).await,
        };
        match written {
            Err(error) if is_already_exists(&error) => {}
            written => written.map(drop).doing(|| format!("writing the zone {name}"))?,
        }
    }
    for stored in objects.list().iter().filter(|stored| !wanted.contains_key(name(stored.meta()))) {
        let name = name(stored.meta());
        match api.delete(name, &DeleteParams::default()).await {
            Err(error) if is_not_found(&error) => {}
            deleted => deleted.map(drop).doing(|| format!("deleting the zone {name}"))?,
        }
    }
    Ok(())
}

/// The label, if that is a valid name. Otherwise its letters and digits, and a hash that keeps `Zone_A` and `zone_a` apart.
fn object_name(label: &str) -> String {
    if label.is_empty() {
        return "without-zone".to_owned();
    }
    if is_dns1123_subdomain(label).is_empty() {
        return label.to_owned();
    }
    let plain: String = label.chars().map(|it| if it.is_ascii_alphanumeric() { it.to_ascii_lowercase() } else { '-' }).collect();
    let hash = ring::digest::digest(&ring::digest::SHA256, label.as_bytes());
    let suffix: String = hash.as_ref()[..3].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{plain}-{suffix}").trim_start_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_label_has_a_valid_name_of_its_own() {
        let names = ["", "eu-west-1a", "1", "Zone_A", "zone_a", "zone-a", "a..b", "ä"].map(object_name);
        assert!(names.iter().all(|name| is_dns1123_subdomain(name).is_empty()), "{names:?}");
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
        assert_eq!(names[1], "eu-west-1a");
    }
}
