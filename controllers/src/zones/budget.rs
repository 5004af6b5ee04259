//! The budget for zones: while one zone is disrupted, the eviction API refuses ready pods of the others.
//!
//! The disrupted zone is the holder of one Lease. The first eviction of a drain takes it, in the transaction that deletes the pod
//! (`api/server/src/subresource/zone_budget.rs`). This loop renews it until the evicted pods are replaced, and takes it for a
//! zone that is down.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use jiff::SignedDuration;
use k8s_openapi::{
    api::coordination::v1::{Lease, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
};
use kube::{
    Api, Client,
    api::{DeleteParams, PostParams},
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use trireme_controlloop::{
    Change, ControllerError, Informer, ObjectKey,
    error::{Doing, is_not_found},
    meta::{controller_of, is_deleting},
};
use trireme_placement::{pod_summary::PodSummary, zones::zone_label};
use trireme_primitives::zones::{BUDGET_LEASE, BUDGET_LEASE_SECONDS, BUDGET_NAMESPACE};

use super::controller::Controller;
use crate::{common::pod_status, node_lifecycle::node_of};

const PASS_INTERVAL: Duration = Duration::from_secs(1);
const RENEW_AFTER: SignedDuration = SignedDuration::from_secs(3);
/// How long a drain keeps the other zones waiting for a replacement that does not become ready.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(300);

/// The last pod that a drain has evicted from a workload.
struct Evicted {
    zone: String,
    at: Instant,
}

pub struct Budget {
    leases: Arc<Informer<Lease>>,
    /// By the UIDs of the pods' owners.
    evicted: Arc<Mutex<HashMap<String, Evicted>>>,
}

impl Budget {
    pub fn watch(controller: &Controller) -> Budget {
        let budget = Budget { leases: controller.context.informers.get(), evicted: Arc::default() };
        let evicted = budget.evicted.clone();
        let nodes = controller.nodes.clone();
        controller.pods.on_later_change(move |change| {
            let Change::Updated { old, new } = change else { return };
            if is_deleting(&old.metadata) || !is_deleting(&new.metadata) || !is_evicted(new) {
                return;
            }
            let node = node_of(new).and_then(|node| nodes.get(&ObjectKey::new("", node)));
            let cordoned = node.filter(|node| node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true)));
            if let Some(owner) = controller_of(&new.metadata)
                && let Some(node) = cordoned
            {
                evicted.lock().insert(owner.uid.clone(), Evicted { zone: zone_label(&node).to_owned(), at: Instant::now() });
            }
        });
        budget
    }

    fn lease(&self) -> Option<Arc<Lease>> {
        self.leases.get(&ObjectKey::new(BUDGET_NAMESPACE, BUDGET_LEASE))
    }

    /// The zone that has the Lease, and how long ago it was renewed.
    fn holder(&self, controller: &Controller) -> Option<(String, SignedDuration)> {
        let spec = self.lease()?.spec.clone()?;
        let age = controller.now().duration_since(spec.renew_time?.0);
        if age.as_secs() >= BUDGET_LEASE_SECONDS.into() {
            return None;
        }
        Some((spec.holder_identity?, age))
    }

    /// Whether a master whose clock was ahead has renewed the Lease. It would then last for that much longer.
    fn is_from_future(&self, controller: &Controller) -> bool {
        self.holder(controller).is_some_and(|(_, age)| -age.as_secs() > BUDGET_LEASE_SECONDS.into())
    }

    /// Whether some zone is disrupted, and so the others must not be.
    pub fn is_in_use(&self, controller: &Controller) -> bool {
        self.holder(controller).is_some()
    }

    /// Runs until it is dropped.
    pub async fn run(&self, controller: &Controller) {
        self.leases.synced().await;
        controller.zones_known().await;
        loop {
            match self.update_lease(controller).await {
                Err(error) if !error.is_conflict() => {
                    tracing::warn!(%error, "failed to write the zone disruption budget; retrying")
                }
                _ => {}
            }
            sleep(PASS_INTERVAL).await;
        }
    }

    async fn update_lease(&self, controller: &Controller) -> Result<(), ControllerError> {
        let client = &controller.context.client;
        let disrupted = self.disrupted_zone(controller);
        let zones = controller.zones.borrow().values().filter(|zone| !zone.label.is_empty() && zone.nodes > 0).count();
        let is_wanted = zones >= 2 && controller.workloads.cluster_policy().has_disruption_budget;
        let written = match (self.lease(), disrupted) {
            (None, _) if is_wanted => {
                let metadata = ObjectMeta { name: Some(BUDGET_LEASE.to_owned()), ..ObjectMeta::default() };
                api(client).create(&PostParams::default(), &Lease { metadata, spec: None }).await
            }
            (Some(_), _) if !is_wanted => return delete_lease(client).await,
            (Some(lease), _) if self.is_from_future(controller) => {
                let released = Lease { metadata: lease.metadata.clone(), spec: None };
                api(client).replace(BUDGET_LEASE, &PostParams::default(), &released).await
            }
            (Some(lease), Some(zone))
                if self.holder(controller).is_none_or(|(holder, age)| holder != zone || age >= RENEW_AFTER) =>
            {
                let spec = LeaseSpec {
                    holder_identity: Some(zone),
                    renew_time: Some(MicroTime(controller.now())),
                    lease_duration_seconds: Some(BUDGET_LEASE_SECONDS),
                    ..LeaseSpec::default()
                };
                let renewed = Lease { metadata: lease.metadata.clone(), spec: Some(spec) };
                api(client).replace(BUDGET_LEASE, &PostParams::default(), &renewed).await
            }
            _ => return Ok(()),
        };
        written.map(drop).doing(|| format!("writing the Lease {BUDGET_LEASE}"))
    }

    /// A zone that is down, or else the holder while pods that were evicted from it are not replaced.
    fn disrupted_zone(&self, controller: &Controller) -> Option<String> {
        let owners: Vec<String> = self.evicted.lock().keys().cloned().collect();
        let is_ready =
            |pod: &Arc<PodSummary>| pod_status::is_finished(pod) || (pod_status::is_ready(pod) && pod_status::is_active(pod));
        let complete: HashSet<&String> =
            owners.iter().filter(|owner| controller.pods.controlled_by(owner).iter().all(is_ready)).collect();
        let holder = self.holder(controller).map(|(holder, _)| holder);
        let mut evicted = self.evicted.lock();
        evicted.retain(|owner, evicted| {
            // The owner needs a moment to create the replacement.
            let is_replaced = complete.contains(&owner) && evicted.at.elapsed() >= PASS_INTERVAL;
            !is_replaced && evicted.at.elapsed() < REPLACEMENT_TIMEOUT
        });
        let zones = controller.zones.borrow();
        let down = zones.values().find(|zone| zone.state.is_down() && !zone.label.is_empty()).map(|zone| zone.label.clone());
        down.or(holder.filter(|holder| evicted.values().any(|evicted| evicted.zone == *holder)))
    }
}

fn is_evicted(pod: &PodSummary) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.reason.as_deref() == Some("EvictionByEvictionAPI"))
}

fn api(client: &Client) -> Api<Lease> {
    Api::namespaced(client.clone(), BUDGET_NAMESPACE)
}

async fn delete_lease(client: &Client) -> Result<(), ControllerError> {
    match api(client).delete(BUDGET_LEASE, &DeleteParams::default()).await {
        Err(error) if is_not_found(&error) => Ok(()),
        deleted => deleted.map(drop).doing(|| format!("deleting the Lease {BUDGET_LEASE}")),
    }
}

/// Ends the budget. Returns when that has succeeded.
pub async fn remove_lease(client: &Client) {
    while let Err(error) = delete_lease(client).await {
        tracing::warn!(%error, "failed to release the zone disruption budget; retrying");
        sleep(PASS_INTERVAL).await;
    }
}
