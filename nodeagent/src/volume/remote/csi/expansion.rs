//! Asks a driver to grow the file system of a volume, after the driver's resizer has grown the volume.

use std::path::Path;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PersistentVolumeSpec, Pod};
use kube::ResourceExt;
use trireme_placement::volumes::{attachment::allows_many_nodes, storage_bytes};

use super::{driver::CsiDriver, requests};
use crate::{
    drivers::{
        api::csi::{CapacityRange, NodeExpandVolumeRequest, node_service_capability::rpc::Type as Capability},
        error::DriverError,
    },
    volume::{
        expansion::{Expansion, waits_for_node},
        remote::plugin::PodVolume,
    },
};

/// The resizer sets it on a claim if its driver needs no call on the nodes.
const NOT_REQUIRED: &str = "volume.kubernetes.io/node-expansion-not-required";

/// Does nothing unless the volume has grown.
pub async fn complete(driver: &CsiDriver, volume: &PodVolume, path: &Path, pod: &Pod) -> Result<(), DriverError> {
    let Some(claimed) = &volume.claim else { return Ok(()) };
    if !driver.can(Capability::ExpandVolume) || volume.read_only {
        return Ok(());
    }
    let expansion = Expansion { host: &volume.host, pod, claimed };
    let Some(claim) = expansion.claim().await else { return Ok(()) };
    if !claim.status.as_ref().is_some_and(waits_for_node) {
        let expanded_to = driver.expanded_to.lock().get(path).copied();
        let Some(bytes) = bytes_to_follow(&claim, volume.spec(), expanded_to) else { return Ok(()) };
        return expand(driver, volume, path, pod, bytes).await;
    }
    let Some(size) = expansion.volume_size().await? else { return Ok(()) };
    expansion.complete(&claim, &size, expand(driver, volume, path, pod, size.bytes)).await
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
    driver.call("NodeExpandVolume", driver.client().node_expand_volume(request)).await?;
    driver.expanded_to.lock().insert(path.to_owned(), bytes);
    Ok(())
}

/// The size that this node must follow to, after another node has completed the claim. `mounted` is from the time of the mount.
fn bytes_to_follow(claim: &PersistentVolumeClaim, mounted: &PersistentVolumeSpec, expanded_to: Option<i64>) -> Option<i64> {
    let bytes = storage_bytes(claim.status.as_ref().and_then(|status| status.capacity.as_ref()));
    let known = expanded_to.unwrap_or_else(|| storage_bytes(mounted.capacity.as_ref()));
    (bytes > known && allows_many_nodes(mounted) && !claim.annotations().contains_key(NOT_REQUIRED)).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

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
            let status = json!({ "capacity": { "storage": granted } });
            let claim = json!({ "metadata": { "annotations": { annotation: "true" } }, "status": status });
            let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
            let mounted: PersistentVolumeSpec =
                serde_json::from_value(json!({ "accessModes": [mode], "capacity": { "storage": "5" } })).unwrap();
            assert!(!claim.status.as_ref().is_some_and(waits_for_node));
            assert_eq!(bytes_to_follow(&claim, &mounted, expanded_to), expected, "{mode} {granted} {expanded_to:?} {annotation}");
        }
    }
}
