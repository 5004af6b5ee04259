//! Starts or refuses each new drill, copies what its observer sees into its status, and ends it. The node agents do the rest
//! (`network/src/drill/`).

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use k8s_openapi::api::{coordination::v1::Lease, core::v1::Service, discovery::v1::EndpointSlice};
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use serde_json::json;
use tokio::{sync::Notify, time::sleep};
use trireme_controlloop::{
    EventKind, Informer, ObjectKey,
    meta::{name, namespace, uid},
};
use trireme_placement::{
    nodes::is_ready,
    zones::{Drill, DrillPhase, DrillStatus, DrillTarget, NODE_LEASE_NAMESPACE, Observation, zone_label},
};

use super::{
    controller::{Controller, Zones},
    drill_plan::{Refusal, Situation, advance, begin},
    suspicion::Suspicion,
};
use crate::endpoint_slice::plan::SERVICE_NAME;

/// Every node watches the drills, so their status is not written more often.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// As in `crds.yaml`.
const MAX_TARGETS: usize = 20;

struct Drills<'a> {
    controller: &'a Controller,
    suspicion: &'a Suspicion,
    drills: Arc<Informer<Drill>>,
    leases: Arc<Informer<Lease>>,
    services: Arc<Informer<Service>>,
    slices: Arc<Informer<EndpointSlice>>,
}

/// Runs until it is dropped.
pub async fn run(controller: &Controller, suspicion: &Suspicion) {
    let informers = &controller.context.informers;
    let this = Drills {
        controller,
        suspicion,
        drills: informers.get(),
        leases: informers.get(),
        services: informers.get(),
        slices: informers.get(),
    };
    let changed = Arc::new(Notify::new());
    let sender = changed.clone();
    this.drills.on_change(move |_| sender.notify_one());
    tokio::join!(this.drills.synced(), this.leases.synced(), this.services.synced(), this.slices.synced());
    controller.zones_known().await;
    let mut started = None;
    loop {
        if this.pass(&mut started).await {
            sleep(PASS_INTERVAL).await;
        } else {
            changed.notified().await;
        }
    }
}

impl Drills<'_> {
    /// Returns whether any drill was not over. `started` has the UID of the last one that this leader has started.
    async fn pass(&self, started: &mut Option<String>) -> bool {
        let zones = self.controller.zones.borrow().clone();
        let mut open = self.drills.list();
        open.retain(|drill| drill.status.phase == DrillPhase::Pending || drill.status.phase.is_observed());
        for drill in &open {
            let status = if drill.status.phase.is_observed() {
                let lease = self.leases.get(&ObjectKey::new(NODE_LEASE_NAMESPACE, &drill.status.observer));
                let seen = lease.and_then(|lease| Observation::of(&lease)).filter(|seen| seen.drill == uid(&drill.metadata));
                advance(&drill.spec, drill.status.clone(), seen, &zones, self.controller.now())
            } else {
                // The cache may not show yet that a drill runs.
                let other = open
                    .iter()
                    .filter(|other| !Arc::ptr_eq(other, drill))
                    .find(|other| other.status.phase.is_observed() || other.metadata.uid == *started);
                let other = other.map(|other| name(&other.metadata).to_owned());
                begin(&drill.spec, self.situation(drill, &zones, other), self.controller.now())
            };
            if status.phase == DrillPhase::Running {
                started.clone_from(&drill.metadata.uid);
            }
            if status != drill.status {
                self.write(drill, status).await;
            }
        }
        !open.is_empty()
    }

    fn situation<'a>(&self, drill: &Drill, zones: &'a Zones, other_drill: Option<String>) -> Situation<'a> {
        let mut nodes = self.controller.nodes.list();
        nodes.retain(|node| is_ready(node));
        nodes.sort_by(|one, other| one.metadata.name.cmp(&other.metadata.name));
        let first = |is_inside: bool, takes_part: bool| {
            let on_side = nodes.iter().filter(|node| (zone_label(node) == drill.spec.zone) == is_inside);
            on_side
                .map(|node| name(&node.metadata))
                .find(|node| self.suspicion.takes_part_in_drills(node, &drill.spec) == takes_part)
                .map(str::to_owned)
        };
        let is_in_zone = |listed: &str| nodes.iter().any(|node| name(&node.metadata) == listed && drill.spec.includes(node));
        Situation {
            zones,
            other_drill,
            unknown_node: drill.spec.nodes.iter().find(|listed| !is_in_zone(listed)).cloned(),
            absent_node: first(true, false),
            node_without_delay: nodes
                .iter()
                .find(|node| drill.spec.is_impossible_on(node))
                .map(|node| name(&node.metadata).to_owned()),
            observer: first(false, true),
            targets: self.targets(drill),
        }
    }

    /// The Services of the spec, or else the first ones that have a ready endpoint in the zone.
    fn targets(&self, drill: &Drill) -> Result<Vec<DrillTarget>, Refusal> {
        if !drill.spec.services.is_empty() {
            return drill
                .spec
                .services
                .iter()
                .map(|service| self.target(service).ok_or_else(|| Refusal::UnusableService { service: service.clone() }))
                .collect();
        }
        let mut services = BTreeSet::new();
        for slice in self.slices.list() {
            let mut in_zone =
                slice.endpoints.iter().flatten().filter(|endpoint| endpoint.zone.as_ref() == Some(&drill.spec.zone));
            if in_zone.any(|endpoint| endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false))
                && let Some(service) = slice.metadata.labels.as_ref().and_then(|labels| labels.get(SERVICE_NAME))
            {
                services.insert(format!("{}/{service}", namespace(&slice.metadata)));
            }
        }
        Ok(services.iter().filter_map(|service| self.target(service)).take(MAX_TARGETS).collect())
    }

    /// The cluster IP of a Service, with its first TCP port.
    fn target(&self, service: &str) -> Option<DrillTarget> {
        let (namespace, name) = service.split_once('/')?;
        let object = self.services.get(&ObjectKey::new(namespace, name))?;
        let spec = object.spec.as_ref()?;
        let port = spec.ports.iter().flatten().find(|port| port.protocol.as_deref().is_none_or(|protocol| protocol == "TCP"))?;
        let address = SocketAddr::new(spec.cluster_ip.as_ref()?.parse().ok()?, port.port.try_into().ok()?);
        Some(DrillTarget { service: service.to_owned(), address })
    }

    async fn write(&self, drill: &Drill, status: DrillStatus) {
        let context = &self.controller.context;
        let api: Api<Drill> = Api::all(context.client.clone());
        let patch = Patch::Merge(json!({ "metadata": { "resourceVersion": drill.metadata.resource_version }, "status": status }));
        if let Err(error) = api.patch_status(name(&drill.metadata), &PatchParams::default(), &patch).await {
            return tracing::debug!(%error, "failed to write the status of a drill; retrying");
        }
        let (kind, reason) = match status.phase {
            phase if phase == drill.status.phase => return,
            DrillPhase::Running => (EventKind::Warning, "DrillStarted"),
            DrillPhase::Ending => (EventKind::Normal, "DrillEnded"),
            DrillPhase::Refused => (EventKind::Warning, "DrillRefused"),
            _ => return,
        };
        context.recorder.event(drill, kind, reason, status.message);
    }
}
