//! `csi`, and the cloud disks that are translated to it: a driver stages and publishes the volume.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use k8s_openapi::api::{
    core::v1::Pod,
    storage::v1::{CSIDriverSpec, VolumeAttachment, VolumeAttachmentStatus},
};
use kube::Api;
use serde_json::json;
use tonic::Code;
use trireme_containers::{mounts::is_mount_point, usage::FileSystem};
use trireme_placement::volumes::attachment::{attachment_name, unique_volume_name};

use super::{
    driver::{CsiDriver, CsiDrivers},
    expansion,
    requests::{self, layout, source, staging_name},
};
use crate::{
    drivers::{
        api::csi::{
            NodeGetVolumeStatsRequest, NodePublishVolumeRequest, NodeStageVolumeRequest, NodeUnpublishVolumeRequest,
            NodeUnstageVolumeRequest, node_service_capability::rpc::Type as Capability, volume_usage::Unit,
        },
        error::{DriverError, from_api, shortened},
    },
    references::tokens::{self, TokenKey},
    volume::{
        mount_point,
        remote::plugin::{Ownership, PodVolume, RemotePlugin, VolumeLocation},
    },
};

const TOKENS: &str = "csi.storage.k8s.io/serviceAccount.tokens";

pub struct Csi(pub Arc<CsiDrivers>);

#[async_trait]
impl RemotePlugin for Csi {
    fn name(&self) -> &'static str {
        "csi"
    }

    fn locate(&self, volume: &PodVolume) -> Option<VolumeLocation> {
        let layout = layout(volume).ok()?;
        Some(VolumeLocation {
            unique_name: unique_volume_name(&layout.source.driver, &layout.source.volume_handle),
            path: layout.target(),
        })
    }

    fn global_map_directory(&self, volume: &PodVolume) -> Option<PathBuf> {
        Some(layout(volume).ok()?.global_map_directory())
    }

    async fn until_available(&self, volume: &PodVolume) {
        let Ok(source) = source(volume) else { return };
        drop(self.0.table.changes().wait_for(|drivers| drivers.contains_key(&source.driver)).await);
    }

    async fn needs_attaching(&self, volume: &PodVolume) -> Result<bool, DriverError> {
        let driver = self.driver(volume)?;
        let settings = self.0.settings(&driver.name).await?;
        requests::check_lifecycle(&driver.name, settings.as_ref(), volume)?;
        Ok(!volume.remote.is_ephemeral && settings.and_then(|settings| settings.attach_required).unwrap_or(true))
    }

    async fn attach_failure(&self, volume: &PodVolume) -> DriverError {
        let driver = match self.driver(volume) {
            Ok(driver) => driver,
            Err(error) => return error,
        };
        let waiting = format!("driver {} has not attached the volume to this node yet", driver.name);
        let Some(error) = attachment(volume).await.ok().and_then(|status| status.attach_error) else {
            return DriverError::Refused(waiting);
        };
        let settings = self.0.settings(&driver.name).await.ok().flatten();
        // KEP-4876: the scheduler had a limit that was too high. It gets the right one before the pod is replaced.
        if error.error_code == Some(Code::ResourceExhausted.into())
            && settings.is_some_and(|settings| settings.node_allocatable_update_period_seconds.is_some())
        {
            self.0.update_limit(&driver).await;
            return DriverError::AttachLimit(format!("Node has reached its volume attachment limit for driver {}", driver.name));
        }
        DriverError::Refused(format!("{waiting}: {}", shortened(&error.message.unwrap_or_default())))
    }

    async fn stage(&self, volume: &PodVolume, pod: &Pod) -> Result<(), DriverError> {
        if volume.remote.is_ephemeral {
            return Ok(());
        }
        let driver = self.driver(volume)?;
        let layout = layout(volume)?;
        if !driver.can(Capability::StageUnstageVolume) {
            return if volume.is_raw_block() { Ok(layout.describe_for_node()?) } else { Ok(()) };
        }
        let path = layout.staging();
        // Looking into a mount could hang.
        let is_new = !is_mount_point(&path)? && !path.exists();
        if is_new {
            fs::create_dir_all(&path)?;
        }
        layout.describe_for_node()?;
        let staged = stage(&driver, volume, pod).await;
        if is_new && staged.as_ref().is_err_and(DriverError::is_final) {
            drop(layout.remove_for_node());
        }
        staged
    }

    async fn publish(&self, volume: &PodVolume, path: &Path, pod: &Pod) -> Result<Ownership, DriverError> {
        let driver = self.driver(volume)?;
        let settings = self.0.settings(&driver.name).await?.unwrap_or_default();
        publish(&driver, &settings, volume, path, pod).await?;
        if driver.can(Capability::VolumeMountGroup) {
            return Ok(Ownership::Keep);
        }
        Ok(requests::ownership(settings.fs_group_policy.as_deref(), volume.spec()))
    }

    async fn expand(&self, volume: &PodVolume, path: &Path, pod: &Pod) -> Result<(), DriverError> {
        // The next pass asks a driver that is away.
        let Ok(driver) = self.driver(volume) else { return Ok(()) };
        expansion::complete(&driver, volume, path, pod).await
    }

    async fn republish(&self, volume: &PodVolume, path: &Path, pod: &Pod) -> Result<(), DriverError> {
        match self.0.settings(&source(volume)?.driver).await {
            Ok(Some(settings)) if settings.requires_republish == Some(true) => {
                publish(&*self.driver(volume)?, &settings, volume, path, pod).await
            }
            _ => Ok(()),
        }
    }

    async fn unpublish(&self, volume: &PodVolume, path: &Path) -> Result<(), DriverError> {
        let driver = self.driver(volume)?;
        let volume_id = source(volume)?.volume_handle.clone();
        driver.expanded_to.lock().remove(path);
        let request = NodeUnpublishVolumeRequest { volume_id, target_path: driver.view.name_of(path) };
        let response = driver.call("NodeUnpublishVolume", driver.client().node_unpublish_volume(request)).await;
        check_unmounted(&driver, response.map(drop), path)?;
        Ok(mount_point::remove_with_csi_data(path)?)
    }

    async fn unstage(&self, volume: &PodVolume) -> Result<(), DriverError> {
        if volume.remote.is_ephemeral {
            return Ok(());
        }
        let driver = self.driver(volume)?;
        let layout = layout(volume)?;
        if driver.can(Capability::StageUnstageVolume) {
            let volume_id = layout.source.volume_handle.clone();
            let request = NodeUnstageVolumeRequest { volume_id, staging_target_path: staging_name(&driver, volume) };
            let response = driver.call("NodeUnstageVolume", driver.client().node_unstage_volume(request)).await;
            check_unmounted(&driver, response.map(drop), &layout.staging())?;
        }
        Ok(layout.remove_for_node()?)
    }

    async fn measure(&self, volume: &PodVolume, path: &Path) -> Option<FileSystem> {
        let driver = self.driver(volume).ok().filter(|driver| driver.can(Capability::GetVolumeStats))?;
        let request = NodeGetVolumeStatsRequest {
            volume_id: source(volume).ok()?.volume_handle.clone(),
            volume_path: driver.view.name_of(path),
            staging_target_path: staging_name(&driver, volume),
        };
        let usage = driver.call("NodeGetVolumeStats", driver.client().node_get_volume_stats(request)).await.ok()?.usage;
        let bytes = *usage.iter().find(|usage| usage.unit() == Unit::Bytes)?;
        let inodes = usage.iter().find(|usage| usage.unit() == Unit::Inodes).copied().unwrap_or_default();
        Some(FileSystem {
            capacity_bytes: non_negative(bytes.total),
            available_bytes: non_negative(bytes.available),
            used_bytes: non_negative(bytes.used),
            inodes: non_negative(inodes.total),
            inodes_free: non_negative(inodes.available),
        })
    }
}

fn non_negative(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

impl Csi {
    fn driver(&self, volume: &PodVolume) -> Result<Arc<CsiDriver>, DriverError> {
        self.0.get(&source(volume)?.driver)
    }
}

async fn stage(driver: &CsiDriver, volume: &PodVolume, pod: &Pod) -> Result<(), DriverError> {
    let source = source(volume)?;
    let request = NodeStageVolumeRequest {
        volume_id: source.volume_handle.clone(),
        publish_context: publish_context(volume).await?,
        staging_target_path: staging_name(driver, volume),
        volume_capability: Some(requests::capability(driver, volume, pod)),
        secrets: volume.host.secret_texts(source.node_stage_secret_ref.as_ref()).await?,
        volume_context: source.volume_attributes.clone().unwrap_or_default(),
    };
    driver.call("NodeStageVolume", driver.client().node_stage_volume(request)).await.map(drop)
}

async fn publish(
    driver: &CsiDriver,
    settings: &CSIDriverSpec,
    volume: &PodVolume,
    path: &Path,
    pod: &Pod,
) -> Result<(), DriverError> {
    let source = source(volume)?;
    let mut request = NodePublishVolumeRequest {
        volume_id: source.volume_handle.clone(),
        publish_context: publish_context(volume).await?,
        staging_target_path: staging_name(driver, volume),
        target_path: driver.view.name_of(path),
        volume_capability: Some(requests::capability(driver, volume, pod)),
        readonly: volume.read_only,
        secrets: volume.host.secret_texts(source.node_publish_secret_ref.as_ref()).await?,
        volume_context: source.volume_attributes.clone().unwrap_or_default(),
    };
    if settings.pod_info_on_mount == Some(true) {
        request.volume_context.extend(requests::pod_info(volume, pod));
    }
    if let Some(tokens) = pod_tokens(settings, volume, pod).await? {
        let is_secret = settings.service_account_token_in_secrets == Some(true);
        let fields = if is_secret { &mut request.secrets } else { &mut request.volume_context };
        fields.insert(TOKENS.to_owned(), tokens);
    }
    layout(volume)?.prepare_target()?;
    driver.call("NodePublishVolume", driver.client().node_publish_volume(request)).await.map(drop)
}

/// The tokens that the driver asks for, as JSON by their audience.
async fn pod_tokens(settings: &CSIDriverSpec, volume: &PodVolume, pod: &Pod) -> Result<Option<String>, DriverError> {
    let mut issued = BTreeMap::new();
    for wanted in settings.token_requests.iter().flatten() {
        let key = TokenKey::new(Some(&wanted.audience), wanted.expiration_seconds);
        let failed = |error| DriverError::Refused(format!("failed to fetch a token for the driver: {error}"));
        issued.insert(&wanted.audience, tokens::issue(&volume.host.client, pod, &key).await.map_err(failed)?.status);
    }
    Ok((!issued.is_empty()).then(|| json!(issued).to_string()))
}

async fn attachment(volume: &PodVolume) -> Result<VolumeAttachmentStatus, DriverError> {
    let source = source(volume)?;
    let name = attachment_name(&source.volume_handle, &source.driver, &volume.host.node_name);
    let attachments: Api<VolumeAttachment> = Api::all(volume.host.client.clone());
    let attachment = from_api(&format!("get VolumeAttachment {name}"), attachments.get(&name)).await?;
    if attachment.metadata.deletion_timestamp.is_some() {
        return Err(DriverError::Refused(format!("driver {} is detaching the volume from this node", source.driver)));
    }
    Ok(attachment.status.unwrap_or_default())
}

/// What the driver has said when it attached the volume, such as the name of the disk.
async fn publish_context(volume: &PodVolume) -> Result<BTreeMap<String, String>, DriverError> {
    if !volume.remote.is_attached {
        return Ok(BTreeMap::new());
    }
    let status = attachment(volume).await?;
    if !status.attached {
        return Err(DriverError::Refused(format!("driver {} has not attached the volume yet", source(volume)?.driver)));
    }
    Ok(status.attachment_metadata.unwrap_or_default())
}

/// A driver that does not know the volume has nothing to undo. The agent never unmounts behind a driver's back: the volume would
/// count as free while its file system may still be writing.
fn check_unmounted(driver: &CsiDriver, response: Result<(), DriverError>, path: &Path) -> Result<(), DriverError> {
    if response.as_ref().is_err_and(|error| error.code() != Some(Code::NotFound)) {
        return response;
    }
    if is_mount_point(path)? {
        return Err(DriverError::Uncertain(format!("driver {} has left the volume mounted at {}", driver.name, path.display())));
    }
    Ok(())
}
