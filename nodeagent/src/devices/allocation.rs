//! Chooses the devices of plug-ins for a pod's containers, and asks the plug-ins what the containers need.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::core::v1::Pod;
use tokio::time::{Instant, sleep};
use trireme_containers::runtime::{HostDevice, Mount};

use super::{
    plugins::{CALL_TIMEOUT, DevicePlugins, Plugin},
    record::{Allocation, ContainerEdits, DeviceRecords, PodDevices},
};
use crate::{
    drivers::{
        api::device_plugin::{
            AllocateRequest, ContainerAllocateRequest, ContainerAllocateResponse, ContainerPreferredAllocationRequest,
            PreStartContainerRequest, PreferredAllocationRequest,
        },
        dir::host_path,
        error::{DriverError, response_of},
        locks::NamedLocks,
    },
    pod::model::{self, Role},
};

/// A pod that has just ended may still have the devices. A shortage is reported only after this time.
const SHORTAGE_WAIT: Duration = Duration::from_secs(2);
const SHORTAGE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The devices of one resource that one container asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceRequest {
    container: String,
    resource: String,
    count: usize,
}

/// In the order in which the containers start.
pub fn wants(pod: &Pod, plugins: &DevicePlugins) -> Vec<DeviceRequest> {
    let known = plugins.resources.borrow();
    let mut wants = Vec::new();
    if known.is_empty() {
        return wants;
    }
    for declared in &model::all_containers(pod) {
        let limits = declared.container.resources.iter().flat_map(|resources| resources.limits.iter().flatten());
        for (resource, amount) in limits.filter(|(name, _)| known.contains_key(*name) && !model::is_claimed_resource(pod, name)) {
            let count = model::to_units(&amount.0).and_then(|count| usize::try_from(count).ok()).unwrap_or(0);
            wants.push(DeviceRequest { container: declared.name().to_owned(), resource: resource.clone(), count });
        }
    }
    wants.retain(|want| want.count > 0);
    wants
}

/// What a container can get.
#[derive(Debug, Default, PartialEq, Eq)]
struct Candidates {
    /// The devices of the pod's init containers that have ended by then. They are taken first, as the scheduler counts on that.
    reusable: BTreeSet<String>,
    free: BTreeSet<String>,
}

fn candidates(pod: &Pod, resource: &str, healthy: BTreeSet<String>, records: &BTreeMap<String, PodDevices>) -> Candidates {
    let all_declared = model::all_containers(pod);
    let ends_early =
        |container: &str| all_declared.iter().any(|declared| declared.name() == container && declared.role == Role::Init);
    let mut found = Candidates { reusable: BTreeSet::new(), free: healthy.clone() };
    let mut kept = BTreeSet::new();
    for (uid, record) in records {
        for allocation in record.allocations.iter().filter(|allocation| allocation.resource == resource) {
            found.free.retain(|id| !allocation.ids.contains(id));
            let list = if uid == model::uid(pod) && ends_early(&allocation.container) { &mut found.reusable } else { &mut kept };
            list.extend(allocation.ids.iter().cloned());
        }
    }
    found.reusable.retain(|id| healthy.contains(id) && !kept.contains(id));
    found
}

/// The plug-in's preference counts only for devices that are free.
fn choose(candidates: &Candidates, preferred: &[String], count: usize) -> BTreeSet<String> {
    let preferred = preferred.iter().filter(|id| candidates.free.contains(*id));
    let mut chosen = BTreeSet::new();
    for id in candidates.reusable.iter().chain(preferred).chain(&candidates.free) {
        if chosen.len() < count {
            chosen.insert(id.clone());
        }
    }
    chosen
}

pub struct Allocator<'a> {
    pub plugins: &'a DevicePlugins,
    pub records: &'a DeviceRecords,
    /// By resource.
    pub locks: &'a NamedLocks,
    pub data_dir: &'a Path,
    pub pod: &'a Pod,
}

impl Allocator<'_> {
    /// A container keeps the devices that it has.
    pub async fn allocate(&self, want: &DeviceRequest) -> Result<(), DriverError> {
        let uid = model::uid(self.pod);
        let is_own = |allocation: &Allocation| allocation.container == want.container && allocation.resource == want.resource;
        let known = self.records.of_pod(uid).and_then(|record| record.allocations.into_iter().find(is_own));
        if known.as_ref().is_some_and(|known| known.is_current) {
            return Ok(());
        }
        let save = |allocation: Allocation| {
            self.records.change(uid, move |record| {
                record.allocations.retain(|other| !is_own(other));
                record.allocations.push(allocation);
            })
        };
        let plugin = plugin_of(self.plugins, &want.resource)?;
        let mut allocation = match known {
            Some(known) if known.ids.is_subset(&self.healthy(&want.resource)) => known,
            // No container of the pod runs now, so it can get another device for one that has failed.
            _ => {
                let _lock = self.locks.lock(&want.resource).await;
                self.records.change(uid, |record| record.allocations.retain(|other| !is_own(other))).await?;
                let ids = self.find_devices(&plugin, want).await?;
                let DeviceRequest { container, resource, .. } = want.clone();
                let allocation = Allocation { container, resource, ids, ..Allocation::default() };
                save(allocation.clone()).await?;
                allocation
            }
        };
        let request = AllocateRequest {
            container_requests: vec![ContainerAllocateRequest { devices_ids: allocation.ids.iter().cloned().collect() }],
        };
        let response = response_of(&want.resource, "Allocate", CALL_TIMEOUT, plugin.client.clone().allocate(request)).await?;
        let no_container =
            || DriverError::Refused(format!("Allocate of driver {} returned no container response", want.resource));
        allocation.edits = Some(edits(response.container_responses.into_iter().next().ok_or_else(no_container)?, self.data_dir));
        allocation.needs_pre_start = plugin.options.pre_start_required;
        allocation.is_current = true;
        Ok(save(allocation).await?)
    }

    fn healthy(&self, resource: &str) -> BTreeSet<String> {
        let all = self.plugins.resources.borrow();
        all.get(resource).into_iter().flat_map(|resource| resource.healthy()).map(|device| device.id.clone()).collect()
    }

    async fn find_devices(&self, plugin: &Plugin, want: &DeviceRequest) -> Result<BTreeSet<String>, DriverError> {
        let DeviceRequest { resource, count, .. } = want;
        let deadline = Instant::now() + SHORTAGE_WAIT;
        let found = loop {
            let healthy = self.healthy(resource);
            let found = candidates(self.pod, resource, healthy, &self.records.all());
            let available = found.reusable.len() + found.free.len();
            if available >= *count {
                break found;
            }
            if Instant::now() >= deadline {
                let text =
                    format!("requested number of devices unavailable for {resource}. Requested: {count}, Available: {available}");
                return Err(DriverError::Refused(text));
            }
            sleep(SHORTAGE_POLL_INTERVAL).await;
        };
        if !plugin.options.get_preferred_allocation_available || found.reusable.len() >= *count {
            return Ok(choose(&found, &[], *count));
        }
        let request = PreferredAllocationRequest {
            container_requests: vec![ContainerPreferredAllocationRequest {
                available_device_i_ds: found.reusable.iter().chain(&found.free).cloned().collect(),
                must_include_device_i_ds: found.reusable.iter().cloned().collect(),
                allocation_size: i32::try_from(*count).unwrap_or(i32::MAX),
            }],
        };
        let mut client = plugin.client.clone();
        let response =
            response_of(resource, "GetPreferredAllocation", CALL_TIMEOUT, client.get_preferred_allocation(request)).await?;
        Ok(choose(&found, &response.container_responses.into_iter().next().unwrap_or_default().device_i_ds, *count))
    }
}

fn plugin_of(plugins: &DevicePlugins, resource: &str) -> Result<Arc<Plugin>, DriverError> {
    let plugin = plugins.resources.borrow().get(resource).and_then(|resource| resource.plugin.clone());
    plugin.ok_or_else(|| DriverError::Refused(format!("the device plugin for {resource} is not registered")))
}

/// Some plug-ins reset their devices before each start of a container.
pub async fn pre_start(plugins: &DevicePlugins, allocation: &Allocation) -> Result<(), DriverError> {
    if allocation.needs_pre_start {
        let plugin = plugin_of(plugins, &allocation.resource)?;
        let request = PreStartContainerRequest { devices_ids: allocation.ids.iter().cloned().collect() };
        response_of(&allocation.resource, "PreStartContainer", CALL_TIMEOUT, plugin.client.clone().pre_start_container(request))
            .await?;
    }
    Ok(())
}

fn edits(response: ContainerAllocateResponse, data_dir: &Path) -> ContainerEdits {
    let mut edits = ContainerEdits { environment: response.envs, annotations: response.annotations, ..ContainerEdits::default() };
    for mount in response.mounts {
        edits.mounts.push(Mount {
            host_path: host_path(data_dir, Path::new(&mount.host_path)),
            container_path: Path::new("/").join(mount.container_path),
            read_only: mount.read_only,
            ..Mount::default()
        });
    }
    for device in response.devices {
        // As in containerd, a device without a path in the container keeps its own.
        let container_path = if device.container_path.is_empty() { &device.host_path } else { &device.container_path };
        edits.host_devices.push(HostDevice {
            container_path: Path::new("/").join(container_path),
            host_path: device.host_path.into(),
            permissions: device.permissions,
        });
    }
    edits.cdi_devices = response.cdi_devices.into_iter().map(|device| device.name).collect();
    edits
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ids(text: &str) -> BTreeSet<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn a_device_without_a_container_path_keeps_its_path() {
        let mut response = ContainerAllocateResponse { devices: vec![Default::default()], ..Default::default() };
        response.devices[0].host_path = "/dev/fuse".to_owned();
        assert_eq!(edits(response, Path::new("/data")).host_devices[0].container_path, Path::new("/dev/fuse"));
    }

    #[test]
    fn only_the_devices_of_the_own_init_containers_are_used_twice() {
        let pod: Pod = serde_json::from_value(json!({
            "metadata": { "uid": "own" },
            "spec": { "initContainers": [{ "name": "init" }, { "name": "sidecar", "restartPolicy": "Always" }], "containers": [] },
        }))
        .unwrap();
        let has = |container: &str, resource: &str, devices: &str| Allocation {
            container: container.to_owned(),
            resource: resource.to_owned(),
            ids: ids(devices),
            ..Allocation::default()
        };
        let record = |allocations| PodDevices { allocations, claims: Vec::new() };
        let records = BTreeMap::from([
            ("own".to_owned(), record(vec![has("init", "gpu", "0 1 broken"), has("sidecar", "gpu", "0")])),
            ("other".to_owned(), record(vec![has("init", "gpu", "2"), has("main", "nic", "3")])),
        ]);
        let found = candidates(&pod, "gpu", ids("0 1 2 3 4 5"), &records);
        assert_eq!(found, Candidates { reusable: ids("1"), free: ids("3 4 5") });
        assert_eq!(choose(&found, &[], 2), ids("1 3"));
        assert_eq!(choose(&found, &["2", "unknown", "5", "5", "4"].map(str::to_owned), 3), ids("1 4 5"));
    }
}
