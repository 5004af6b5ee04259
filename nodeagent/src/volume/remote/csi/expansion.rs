//! Grows the file system of a volume after the driver's resizer has grown the volume. The claim's status says whose turn it is
//! (KEP-1790).

use std::path::Path;

use k8s_openapi::{
    api::core::v1::{PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimStatus, PersistentVolumeSpec, Pod},
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time},
};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};
use tonic::Code;
use trireme_controlloop::EventKind;
use trireme_placement::volumes::{attachment::allows_many_nodes, storage_bytes};

use super::{driver::CsiDriver, requests};
use crate::{
    drivers::{
        api::csi::{CapacityRange, NodeExpandVolumeRequest, node_service_capability::rpc::Type as Capability},
        error::{DriverError, from_api},
    },
    volume::remote::plugin::PodVolume,
};

const STORAGE: &str = "storage";
/// The resizer sets it on a claim if its driver needs no call on the nodes.
const NOT_REQUIRED: &str = "volume.kubernetes.io/node-expansion-not-required";
const IN_PROGRESS: &str = "NodeResizeInProgress";
const ERROR_CONDITION: &str = "NodeResizeError";
const RESIZE_CONDITIONS: [&str; 4] = ["FileSystemResizePending", "Resizing", "ControllerResizeError", ERROR_CONDITION];

/// Does nothing unless the volume has grown.
pub async fn complete(driver: &CsiDriver, volume: &PodVolume, path: &Path, pod: &Pod) -> Result<(), DriverError> {
    let Some(claimed) = volume.claim.as_ref().filter(|_| driver.can(Capability::ExpandVolume) && !volume.read_only) else {
        return Ok(());
    };
    let host = &volume.host;
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(host.client.clone(), &pod.namespace().unwrap_or_default());
    // The pod runs on while no master answers.
    let Ok(claim) = from_api("get the claim", claims.get(&claimed.claim_name)).await else { return Ok(()) };
    if !claim.status.as_ref().is_some_and(waits_for_node) {
        let expanded_to = driver.expanded_to.lock().get(path).copied();
        let Some(bytes) = bytes_to_follow(&claim, volume.spec(), expanded_to) else { return Ok(()) };
        return expand(driver, volume, path, pod, bytes).await;
    }
    let volumes: Api<PersistentVolume> = Api::all(host.client.clone());
    let persistent = from_api("get the PersistentVolume", volumes.get(&claimed.volume_name)).await?;
    let capacity = persistent.spec.and_then(|spec| spec.capacity);
    let Some(size) = capacity.as_ref().and_then(|capacity| capacity.get(STORAGE)) else { return Ok(()) };
    let claim = patch_status(&claims, &claim, json!({ "allocatedResourceStatuses": { STORAGE: IN_PROGRESS } })).await?;
    let bytes = storage_bytes(capacity.as_ref());
    let Err(error) = expand(driver, volume, path, pod, bytes).await else {
        let text = format!("MountVolume.NodeExpandVolume succeeded for volume {:?} {}", claimed.volume_name, host.node_name);
        host.recorder.pod(pod, EventKind::Normal, "FileSystemResizeSuccessful", text.clone());
        host.recorder.claim(&claim, EventKind::Normal, "FileSystemResizeSuccessful", text);
        return patch_status(&claims, &claim, finished(&claim, size)).await.map(drop);
    };
    if error.is_final() {
        patch_status(&claims, &claim, failed(&claim, bytes, &error, Time(host.clock.now()))).await?;
    }
    // The pod can use the volume at its old size.
    let text = format!("NodeExpandVolume.NodeExpandVolume failed for volume {:?} : {error}", claimed.volume_name);
    host.recorder.pod(pod, EventKind::Warning, "VolumeResizeFailed", text);
    Ok(())
}

async fn expand(driver: &CsiDriver, volume: &PodVolume, path: &Path, pod: &Pod, bytes: i64) -> Result<(), DriverError> {
    let source = requests::source(volume)?;
    let request = NodeExpandVolumeRequest {
        volume_id: source.volume_handle.clone(),
        volume_path: driver.view.name_of(path),
        capacity_range: Some(CapacityRange { required_bytes: bytes, limit_bytes: 0 }),
        staging_target_path: requests::staging_name(driver, volume),
        volume_capability: Some(requests::capability(driver, volume, pod)),
        secrets: volume.host.secret_texts(source.node_expand_secret_ref.as_ref()).await?,
    };
    driver.answer("NodeExpandVolume", driver.client().node_expand_volume(request)).await?;
    driver.expanded_to.lock().insert(path.to_owned(), bytes);
    Ok(())
}

/// The size that this node must follow to, after another node has completed the claim. `mounted` is from the time of the mount.
fn bytes_to_follow(claim: &PersistentVolumeClaim, mounted: &PersistentVolumeSpec, expanded_to: Option<i64>) -> Option<i64> {
    let bytes = storage_bytes(claim.status.as_ref().and_then(|status| status.capacity.as_ref()));
    let known = expanded_to.unwrap_or_else(|| storage_bytes(mounted.capacity.as_ref()));
    (bytes > known && allows_many_nodes(mounted) && !claim.annotations().contains_key(NOT_REQUIRED)).then_some(bytes)
}

/// Resizers from before KEP-1790 only set the condition.
fn waits_for_node(status: &PersistentVolumeClaimStatus) -> bool {
    match status.allocated_resource_statuses.as_ref().and_then(|states| states.get(STORAGE)) {
        Some(state) => state == "NodeResizePending" || state == IN_PROGRESS,
        None => status.conditions.iter().flatten().any(|condition| condition.type_ == RESIZE_CONDITIONS[0]),
    }
}

fn conditions_except(claim: &PersistentVolumeClaim, types: &[&str]) -> Vec<Value> {
    let all = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
    all.filter(|condition| !types.contains(&condition.type_.as_str())).map(|condition| json!(condition)).collect()
}

fn finished(claim: &PersistentVolumeClaim, size: &Quantity) -> Value {
    let conditions = conditions_except(claim, &RESIZE_CONDITIONS);
    json!({ "capacity": { STORAGE: size }, "allocatedResourceStatuses": null, "conditions": conditions })
}

fn failed(claim: &PersistentVolumeClaim, tried_bytes: i64, error: &DriverError, now: Time) -> Value {
    let mut conditions = conditions_except(claim, &[ERROR_CONDITION]);
    let message = format!("failed to expand pvc with {error}");
    conditions.push(json!({ "type": ERROR_CONDITION, "status": "True", "lastTransitionTime": now, "message": message }));
    let is_infeasible = matches!(error.code(), Some(Code::InvalidArgument | Code::OutOfRange | Code::NotFound));
    // The resizer takes up another size only after the node has given up on this one.
    let requested = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
    let state = if is_infeasible || storage_bytes(requested) != tried_bytes { "NodeResizeInfeasible" } else { IN_PROGRESS };
    json!({ "allocatedResourceStatuses": { STORAGE: state }, "conditions": conditions })
}

/// Fails if the claim has changed, as the resizer may have started another round.
async fn patch_status(
    claims: &Api<PersistentVolumeClaim>,
    claim: &PersistentVolumeClaim,
    status: Value,
) -> Result<PersistentVolumeClaim, DriverError> {
    let patch = Patch::Merge(json!({ "metadata": { "resourceVersion": claim.resource_version() }, "status": status }));
    from_api("update the claim's status", claims.patch_status(&claim.name_any(), &PatchParams::default(), &patch)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_gives_up_on_a_size_that_cannot_work_or_is_no_longer_wanted() {
        for (code, requested, expected) in [
            (Code::Internal, "9", IN_PROGRESS),
            (Code::OutOfRange, "9", "NodeResizeInfeasible"),
            (Code::Internal, "5", "NodeResizeInfeasible"),
        ] {
            let claim =
                serde_json::from_value(json!({ "spec": { "resources": { "requests": { STORAGE: requested } } } })).unwrap();
            let error = DriverError::Call { driver: "disks".to_owned(), call: "NodeExpandVolume", code, message: String::new() };
            let status = failed(&claim, 9, &error, Time(jiff::Timestamp::UNIX_EPOCH));
            assert_eq!(status["allocatedResourceStatuses"][STORAGE], expected, "{code} {requested}");
        }
    }

    #[test]
    fn the_other_nodes_of_a_shared_volume_follow_each_expansion_once() {
        for (mode, granted, expanded_to, annotation, expected) in [
            ("ReadWriteMany", "5", None, "other", None),
            ("ReadWriteMany", "9", None, "other", Some(9)),
            ("ReadWriteMany", "9", Some(9), "other", None),
            ("ReadWriteMany", "12", Some(9), "other", Some(12)),
            ("ReadWriteMany", "9", None, NOT_REQUIRED, None),
            ("ReadWriteOnce", "9", None, "other", None),
        ] {
            let status = json!({ "capacity": { STORAGE: granted } });
            let claim = json!({ "metadata": { "annotations": { annotation: "true" } }, "status": status });
            let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
            let mounted: PersistentVolumeSpec =
                serde_json::from_value(json!({ "accessModes": [mode], "capacity": { STORAGE: "5" } })).unwrap();
            assert!(!claim.status.as_ref().is_some_and(waits_for_node));
            assert_eq!(bytes_to_follow(&claim, &mounted, expanded_to), expected, "{mode} {granted} {expanded_to:?} {annotation}");
        }
    }
}
