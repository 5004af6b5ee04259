//! Gets the devices of a pod before its sandbox starts, says how they are, and gives them back after its containers have ended.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::core::v1::{Container, Pod, ResourceHealth, ResourceStatus};
use trireme_placement::resource_claims::PodResourceClaims;

use super::{
    allocation::{self, Allocator},
    claim_driver::ClaimDrivers,
    claims::{self, Preparer},
    container::{ContainerDevices, claim_uses},
    plugins::DevicePlugins,
    record::{Allocation, ClaimedDevice, DeviceRecords, PodDevices, PreparedClaim},
};
use crate::{
    drivers::{api::dra_health::HealthStatus, error::DriverError, host::DriverHost, locks::NamedLocks},
    pod::model,
};

/// Limits the work that a driver can cause with its reports.
const MIN_HEALTH_PAUSE: Duration = Duration::from_secs(1);

pub struct Devices {
    host: Arc<DriverHost>,
    pub plugins: Arc<DevicePlugins>,
    pub claim_drivers: Arc<ClaimDrivers>,
    pub(super) records: DeviceRecords,
    /// By the uid of a pod or of a claim, or by the name of a resource. A pod's lock is taken first.
    locks: NamedLocks,
}

impl Devices {
    /// Reads the records of an earlier process. Blocking.
    ///
    /// # Errors
    /// If they cannot be read. Without them, the node would give away devices that are in use.
    pub fn open(host: &Arc<DriverHost>) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            host: Arc::clone(host),
            plugins: DevicePlugins::open(host),
            claim_drivers: ClaimDrivers::new(host),
            records: DeviceRecords::open(&host.data_dir)?,
            locks: NamedLocks::default(),
        }))
    }

    /// Allocates the devices of plug-ins. May be cancelled.
    ///
    /// # Errors
    /// With the name of the resource. What is allocated until then stays so.
    pub async fn allocate(self: &Arc<Self>, pod: &Arc<Pod>) -> Result<(), DriverError> {
        for want in allocation::wants(pod, &self.plugins) {
            let lock = self.locks.lock(model::uid(pod)).await;
            let devices = Arc::clone(self);
            let pod = Arc::clone(pod);
            let allocating = async move {
                let _lock = lock;
                let Self { host, plugins, records, locks, .. } = &*devices;
                Allocator { plugins, records, locks, data_dir: &host.data_dir, pod: &pod }.allocate(&want).await
            };
            self.host.run_to_the_end(allocating).await?;
        }
        Ok(())
    }

    /// Prepares the pod's ResourceClaims. May be cancelled.
    ///
    /// # Errors
    /// With the name of the claim or of the driver. What is prepared until then stays so.
    pub async fn prepare_claims(self: &Arc<Self>, pod: &Arc<Pod>) -> Result<(), DriverError> {
        // A pod that has all its claims gets a new sandbox even when no master responds.
        let known = self.records.of_pod(model::uid(pod)).unwrap_or_default().claims;
        let is_known = |name: &str| known.iter().any(|claim| claim.name == name);
        let is_complete = PodResourceClaims::of(pod).names().all(|entry| entry.name().is_some_and(is_known));
        let wanted = match claims::wanted(&self.host.client, pod).await {
            Err(_) if is_complete && known.iter().all(|claim| claim.is_current) => return Ok(()),
            wanted => wanted?,
        };
        for claim in wanted {
            let lock = self.locks.lock(model::uid(pod)).await;
            let devices = Arc::clone(self);
            let pod = Arc::clone(pod);
            let preparing = async move {
                let _lock = lock;
                devices.preparer(model::uid(&pod)).prepare(claim).await
            };
            self.host.run_to_the_end(preparing).await?;
        }
        Ok(())
    }

    /// Is called before each start of the container.
    ///
    /// # Errors
    /// If a plug-in fails to get a device ready.
    pub async fn for_container(&self, pod: &Pod, container: &Container) -> Result<ContainerDevices, DriverError> {
        let Some(record) = self.records.of_pod(model::uid(pod)) else { return Ok(ContainerDevices::default()) };
        for allocation in record.allocations.iter().filter(|allocation| allocation.container == container.name) {
            allocation::pre_start(&self.plugins, allocation).await?;
        }
        Ok(ContainerDevices::new(pod, container, &record))
    }

    /// Whether a driver may have prepared a claim for the pod.
    pub fn has_claims(&self, uid: &str) -> bool {
        self.records.all().get(uid).is_some_and(|record| !record.claims.is_empty())
    }

    /// Gives back the devices of a pod whose containers have ended.
    ///
    /// # Errors
    /// The first claim that stays prepared. The other devices are given back all the same.
    pub async fn release(&self, uid: &str) -> Result<(), DriverError> {
        let _lock = self.locks.lock(uid).await;
        let Some(record) = self.records.of_pod(uid) else { return Ok(()) };
        if !record.allocations.is_empty() {
            self.records.change(uid, |record| record.allocations.clear()).await?;
        }
        let mut result = Ok(());
        for claim in record.claims {
            result = result.and(self.preparer(uid).unprepare(claim).await);
        }
        result
    }

    /// At each report of a driver, calls `wake` with the uid of each pod that has devices. Never returns.
    pub async fn follow_health(&self, wake: impl Fn(&str)) {
        let mut lists = self.plugins.resources.subscribe();
        loop {
            tokio::select! {
                _ = lists.changed() => {}
                () = self.claim_drivers.health_changed.notified() => {}
            }
            let pods: Vec<String> = self.records.all().keys().cloned().collect();
            for uid in pods {
                wake(&uid);
            }
            tokio::time::sleep(MIN_HEALTH_PAUSE).await;
        }
    }

    /// `allocatedResourcesStatus`, by the names of the containers.
    pub fn health(&self, pod: &Pod) -> BTreeMap<String, Vec<ResourceStatus>> {
        let Some(record) = self.records.of_pod(model::uid(pod)) else { return BTreeMap::new() };
        let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
        containers.map(|container| (container.name.clone(), self.container_health(pod, container, &record))).collect()
    }

    fn container_health(&self, pod: &Pod, container: &Container, record: &PodDevices) -> Vec<ResourceStatus> {
        let own = record.allocations.iter().filter(|allocation| allocation.container == container.name);
        let mut all: BTreeMap<String, Vec<ResourceHealth>> =
            own.map(|one| (one.resource.clone(), self.plugin_health(one))).collect();
        for used in claim_uses(pod, container, record) {
            let mut ids = BTreeSet::new();
            let devices = used.devices.iter().map(|(claim, device)| self.claim_health(claim, device));
            let devices = devices.filter(|device| ids.insert(device.resource_id.clone())).collect();
            all.extend(used.status_name.map(|name| (name, devices)));
        }
        all.retain(|_, devices| !devices.is_empty());
        all.into_iter().map(|(name, devices)| ResourceStatus { name, resources: Some(devices) }).collect()
    }

    fn plugin_health(&self, allocation: &Allocation) -> Vec<ResourceHealth> {
        let all = self.plugins.resources.borrow();
        let resource = all.get(&allocation.resource).filter(|resource| resource.plugin.is_some());
        let mut healths = Vec::new();
        for id in &allocation.ids {
            let health = match resource {
                None => "Unknown",
                Some(resource) if resource.devices.get(id).is_some_and(|device| device.health == "Healthy") => "Healthy",
                Some(_) => "Unhealthy",
            };
            healths.push(ResourceHealth { resource_id: id.clone(), health: Some(health.to_owned()), message: None });
        }
        healths
    }

    fn claim_health(&self, claim: &PreparedClaim, device: &ClaimedDevice) -> ResourceHealth {
        let report = self.claim_drivers.health(&claim.driver, &device.pool, &device.name);
        let health = match report.as_ref().map(|report| report.status) {
            Some(HealthStatus::Healthy) => "Healthy",
            Some(HealthStatus::Unhealthy) => "Unhealthy",
            Some(HealthStatus::Unknown) | None => "Unknown",
        };
        let own_id = || format!("{}/{}/{}", claim.driver, device.pool, device.name);
        ResourceHealth {
            resource_id: device.cdi_devices.first().cloned().unwrap_or_else(own_id),
            health: Some(health.to_owned()),
            message: report.map(|report| report.message).filter(|message| !message.is_empty()),
        }
    }

    fn preparer<'a>(&'a self, pod_uid: &'a str) -> Preparer<'a> {
        Preparer { drivers: &self.claim_drivers, records: &self.records, locks: &self.locks, pod_uid }
    }
}
