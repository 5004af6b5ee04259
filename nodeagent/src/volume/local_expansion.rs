//! Completes the expansion of a `local` volume after an administrator has enlarged its disk and its PersistentVolume.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use k8s_openapi::api::core::v1::{PersistentVolumeClaimStatus, Pod};
use parking_lot::Mutex;
use trireme_containers::{files::blocking, runtime::RuntimeKind};
use trireme_placement::volumes::storage_bytes;

use super::{
    expansion::{Expansion, waits_for_node},
    plugins::local,
    provisioner,
    record::{ClaimedVolume, VolumeRecord},
};
use crate::drivers::{error::DriverError, host::DriverHost};

pub struct LocalExpansions {
    host: Arc<DriverHost>,
    /// The names of the PersistentVolumes that are being checked or grown.
    busy: Mutex<BTreeSet<String>>,
}

impl LocalExpansions {
    pub fn new(host: &Arc<DriverHost>) -> Arc<Self> {
        Arc::new(Self { host: Arc::clone(host), busy: Mutex::default() })
    }

    /// Starts to grow a mounted volume if it is due. Its pod does not wait for that.
    pub fn start(self: &Arc<Self>, pod: &Arc<Pod>, record: &VolumeRecord) {
        let Some(claimed) = record.claim.clone().filter(|claimed| self.is_responsible_for(claimed)) else { return };
        if record.location.read_only || !self.busy.lock().insert(claimed.volume_name.clone()) {
            return;
        }
        let expansions = Arc::clone(self);
        let pod = Arc::clone(pod);
        let mount_point = record.location.path.clone();
        drop(self.host.run_to_the_end(async move {
            if let Err(error) = expansions.complete(&pod, &claimed, mount_point).await {
                tracing::warn!(volume = claimed.volume_name, %error, "failed to expand a local volume; retrying later");
            }
            Ok(expansions.busy.lock().remove(&claimed.volume_name))
        }));
    }

    /// The built-in provisioner grows its own volumes.
    fn is_responsible_for(&self, claimed: &ClaimedVolume) -> bool {
        let provisioned = provisioner::directory(&self.host.data_dir);
        claimed.spec.local.as_ref().is_some_and(|local| Path::new(&local.path).parent() != Some(&provisioned))
    }

    async fn complete(&self, pod: &Pod, claimed: &ClaimedVolume, mount_point: PathBuf) -> Result<(), DriverError> {
        let expansion = Expansion { host: &self.host, pod, claimed };
        let Some(claim) = expansion.claim().await else { return Ok(()) };
        let Some(size) = expansion.volume_size().await? else { return Ok(()) };
        if !claim.status.as_ref().is_some_and(|status| is_due(status, size.bytes)) {
            return Ok(());
        }
        let growing = async {
            if self.host.runtime_kind == RuntimeKind::Simulated {
                return Ok(());
            }
            let claimed = claimed.clone();
            blocking(move || local::grow(&claimed, &mount_point)).await.map_err(|error| DriverError::Refused(error.to_string()))
        };
        expansion.complete(&claim, &size, growing).await
    }
}

/// As in the kubelet, the size of the PersistentVolume decides, unless a resizer manages the claim.
fn is_due(claim: &PersistentVolumeClaimStatus, volume_bytes: i64) -> bool {
    volume_bytes > storage_bytes(claim.capacity.as_ref()) && (claim.allocated_resources.is_none() || waits_for_node(claim))
}
