//! Has drivers prepare the ResourceClaims of a pod. A claim that pods share is prepared for the first, and unprepared after the
//! last.

use std::collections::BTreeSet;

use k8s_openapi::api::{core::v1::Pod, resource::v1::ResourceClaim};
use kube::{Api, Client, ResourceExt};
use trireme_placement::resource_claims::{ClaimName, PodResourceClaims, check_owner, is_reserved_for};

use super::{
    claim_driver::ClaimDrivers,
    record::{ClaimedDevice, DeviceRecords, PreparedClaim},
};
use crate::{
    drivers::{
        api::dra::{
            Claim, Device, NodePrepareResourcesRequest, NodePrepareResourcesResponse, NodeUnprepareResourcesRequest,
            NodeUnprepareResourcesResponse,
        },
        error::{DriverError, from_api, shortened},
        locks::NamedLocks,
    },
    pod::model,
};

const PREPARE: &str = "NodePrepareResources";
const UNPREPARE: &str = "NodeUnprepareResources";

/// All that a node without drivers does for the claims of its simulated pods.
///
/// # Errors
/// If the pod may not use one of its claims.
pub async fn check_reserved(client: &Client, pod: &Pod) -> Result<(), DriverError> {
    wanted(client, pod).await.map(drop)
}

/// What each driver must prepare for a pod. The author of a pod can name any claim of the namespace, and any node.
pub async fn wanted(client: &Client, pod: &Pod) -> Result<Vec<PreparedClaim>, DriverError> {
    let namespace = pod.namespace().unwrap_or_default();
    let claims: Api<ResourceClaim> = Api::namespaced(client.clone(), &namespace);
    let mut wanted = Vec::new();
    let entries = PodResourceClaims::of(pod);
    let names: Vec<ClaimName<'_>> = entries.names().collect();
    for entry in names {
        if entry == ClaimName::NotCreatedYet {
            return Err(DriverError::Refused("a ResourceClaim of spec.resourceClaims is not created yet".to_owned()));
        }
        let Some(name) = entry.name() else { continue };
        let claim = from_api(&format!("fetch ResourceClaim {name}"), claims.get(name)).await?;
        let uid = claim.uid().unwrap_or_default();
        if matches!(entry, ClaimName::Generated(_)) {
            check_owner(&claim.metadata, &pod.name_any(), model::uid(pod))
                .map_err(|error| DriverError::Refused(error.to_string()))?;
        }
        if !is_reserved_for(&claim, model::uid(pod)) {
            let text = format!("pod {} ({}) is not allowed to use ResourceClaim {name} ({uid})", pod.name_any(), model::uid(pod));
            return Err(DriverError::Refused(text));
        }
        let results = claim.status.and_then(|status| status.allocation?.devices?.results).unwrap_or_default();
        for driver in results.into_iter().map(|result| result.driver).collect::<BTreeSet<_>>() {
            let name = name.to_owned();
            wanted.push(PreparedClaim {
                namespace: namespace.clone(),
                name,
                uid: uid.clone(),
                driver,
                ..PreparedClaim::default()
            });
        }
    }
    Ok(wanted)
}

pub struct Preparer<'a> {
    pub drivers: &'a ClaimDrivers,
    pub records: &'a DeviceRecords,
    /// By the uid of a claim.
    pub locks: &'a NamedLocks,
    pub pod_uid: &'a str,
}

impl Preparer<'_> {
    pub async fn prepare(&self, claim: PreparedClaim) -> Result<(), DriverError> {
        let _lock = self.locks.lock(&claim.uid).await;
        let known: Vec<PreparedClaim> = self.records.all().values().flat_map(|record| &record.claims).cloned().collect();
        let is_namesake = |other: &&PreparedClaim| other.namespace == claim.namespace && other.name == claim.name;
        if let Some(old) = known.iter().filter(is_namesake).find(|other| other.uid != claim.uid) {
            let text = format!("old ResourceClaim with same name {} and different UID {} still exists", old.name, old.uid);
            return Err(DriverError::Refused(text));
        }
        if let Some(prepared) = known.into_iter().find(|other| other.is_same(&claim) && other.is_current) {
            return self.save(prepared).await;
        }
        let driver = self.drivers.get(&claim.driver).await?;
        self.save(claim.clone()).await?;
        let request = NodePrepareResourcesRequest { claims: vec![reference(&claim)] };
        let mut response: NodePrepareResourcesResponse = driver.call(PREPARE, request).await?;
        let result = response.claims.remove(&claim.uid);
        check(PREPARE, &claim, result.as_ref().map(|result| result.error.as_str()))?;
        let devices = result.unwrap_or_default().devices.into_iter().map(claimed_device).collect();
        self.save(PreparedClaim { devices: Some(devices), is_current: true, ..claim }).await
    }

    pub async fn unprepare(&self, claim: PreparedClaim) -> Result<(), DriverError> {
        let _lock = self.locks.lock(&claim.uid).await;
        let users = self.records.all().values().filter(|record| record.claims.iter().any(|other| other.is_same(&claim))).count();
        if users == 1 {
            let driver = self.drivers.get(&claim.driver).await?;
            // The next pod must not take a claim for prepared that is half unprepared.
            self.save(PreparedClaim { is_current: false, ..claim.clone() }).await?;
            let request = NodeUnprepareResourcesRequest { claims: vec![reference(&claim)] };
            let response: NodeUnprepareResourcesResponse = driver.call(UNPREPARE, request).await?;
            check(UNPREPARE, &claim, response.claims.get(&claim.uid).map(|result| result.error.as_str()))?;
        }
        Ok(self.records.change(self.pod_uid, |record| record.claims.retain(|other| !other.is_same(&claim))).await?)
    }

    async fn save(&self, claim: PreparedClaim) -> Result<(), DriverError> {
        let saving = self.records.change(self.pod_uid, |record| {
            record.claims.retain(|other| !other.is_same(&claim));
            record.claims.push(claim);
        });
        Ok(saving.await?)
    }
}

fn reference(claim: &PreparedClaim) -> Claim {
    Claim { namespace: claim.namespace.clone(), uid: claim.uid.clone(), name: claim.name.clone() }
}

/// `error` is `None` if the response does not have the claim.
fn check(call: &str, claim: &PreparedClaim, error: Option<&str>) -> Result<(), DriverError> {
    let PreparedClaim { name, driver, .. } = claim;
    match error {
        Some("") => Ok(()),
        Some(error) => Err(DriverError::Uncertain(format!(
            "{call} of driver {driver} failed for ResourceClaim {name}: {}",
            shortened(error)
        ))),
        None => Err(DriverError::Uncertain(format!("{call} of driver {driver} has skipped ResourceClaim {name}"))),
    }
}

fn claimed_device(device: Device) -> ClaimedDevice {
    let Device { request_names, pool_name, device_name, cdi_device_ids, share_id } = device;
    ClaimedDevice { requests: request_names, pool: pool_name, name: device_name, share_id, cdi_devices: cdi_device_ids }
}
