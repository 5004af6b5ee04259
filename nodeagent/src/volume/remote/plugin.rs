//! The interface of a kind of remote volume. Each call may be repeated, and completes what a crash has interrupted. The calls for
//! one volume never overlap.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{PersistentVolumeSpec, Pod};
use sha2::{Digest, Sha256};
use trireme_containers::{
    mounts::is_mount_point,
    usage::{FileSystem, file_system},
};

use crate::{
    drivers::{
        error::DriverError,
        host::{DriverHost, on_own_thread},
    },
    volume::{
        mount::{self, MountOptions},
        mount_point, plugin_directory,
        record::{ClaimedVolume, Format, RemoteVolume},
        volume_directory,
    },
};

#[async_trait]
pub trait RemotePlugin: Send + Sync {
    /// Records contain it, so it must never change.
    fn name(&self) -> &'static str;

    /// `None` for the volumes of other plug-ins. No I/O.
    fn locate(&self, volume: &PodVolume) -> Option<VolumeLocation>;

    /// For a raw block volume, the kubelet's directory that has the device once for each pod. No I/O.
    fn global_map_directory(&self, _volume: &PodVolume) -> Option<PathBuf> {
        None
    }

    /// Returns when the volume's driver can be called. May never end.
    async fn until_available(&self, _volume: &PodVolume) {}

    /// Whether the control plane must first give the volume to this node.
    async fn needs_attaching(&self, _volume: &PodVolume) -> Result<bool, DriverError> {
        Ok(false)
    }

    /// Why the volume is not attached yet.
    async fn attach_failure(&self, _volume: &PodVolume) -> DriverError {
        DriverError::Refused("the volume is not attached to this node yet; another node may still use it".to_owned())
    }

    /// Makes the volume available on the node, for all its pods.
    async fn stage(&self, _volume: &PodVolume, _pod: &Pod) -> Result<(), DriverError> {
        Ok(())
    }

    /// Makes the volume available at the pod's path.
    async fn publish(&self, volume: &PodVolume, path: &Path, pod: &Pod) -> Result<Ownership, DriverError>;

    /// Is called right after `publish`, and regularly while the pod runs.
    async fn expand(&self, _volume: &PodVolume, _path: &Path, _pod: &Pod) -> Result<(), DriverError> {
        Ok(())
    }

    /// Is called regularly while the pod runs.
    async fn republish(&self, _volume: &PodVolume, _path: &Path, _pod: &Pod) -> Result<(), DriverError> {
        Ok(())
    }

    async fn unpublish(&self, _volume: &PodVolume, path: &Path) -> Result<(), DriverError> {
        unmount(path).await?;
        Ok(mount_point::remove(path)?)
    }

    async fn unstage(&self, _volume: &PodVolume) -> Result<(), DriverError> {
        Ok(())
    }

    /// May never end.
    async fn measure(&self, volume: &PodVolume, path: &Path) -> Option<FileSystem> {
        if volume.is_raw_block() {
            return None;
        }
        let path = path.to_owned();
        on_own_thread(move || file_system(&path)).await.ok()
    }
}

/// Where a volume is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeLocation {
    /// The same for all pods that use the volume. The Node's status has it if the volume is attached.
    pub unique_name: String,
    /// What containers get.
    pub path: PathBuf,
}

/// Whether the agent gives the files to the pod's `fsGroup`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    Change,
    Keep,
}

/// A remote volume of one pod.
#[derive(Clone)]
pub struct PodVolume {
    pub host: Arc<DriverHost>,
    pub uid: String,
    /// Its name in the pod.
    pub name: String,
    pub claim: Option<ClaimedVolume>,
    pub remote: RemoteVolume,
    pub read_only: bool,
    pub format: Format,
}

impl PodVolume {
    pub fn spec(&self) -> &PersistentVolumeSpec {
        &self.remote.spec
    }

    /// The name of the PersistentVolume, or else of the pod's volume.
    pub fn volume_name(&self) -> &str {
        self.claim.as_ref().map_or(&self.name, |claim| &claim.volume_name)
    }

    pub fn is_raw_block(&self) -> bool {
        self.claim.as_ref().is_some_and(ClaimedVolume::is_raw_block)
    }

    pub fn directory(&self, kind: &str) -> PathBuf {
        volume_directory(&self.host.data_dir, &self.uid, kind, self.format.directory_name(&self.name, self.claim.as_ref()))
    }

    /// The node's directory for all volumes of a kind.
    pub fn plugin_directory(&self, kind: &str) -> PathBuf {
        plugin_directory(&self.host.data_dir, kind)
    }

    /// The `mountOptions`, with `ro` for a read-only volume.
    pub fn mount_options(&self) -> Vec<String> {
        let mut options = self.spec().mount_options.clone().unwrap_or_default();
        if self.read_only {
            options.push("ro".to_owned());
        }
        options
    }

    /// Mounts the staged volume at the pod's path.
    pub async fn bind(&self, staged: PathBuf, path: &Path) -> io::Result<()> {
        let options = MountOptions::parse(&self.mount_options());
        let path = path.to_owned();
        on_own_thread(move || if is_mount_point(&path)? { Ok(()) } else { mount::dir(&staged, &path, &options) }).await
    }
}

/// A name of a directory for any text.
pub fn digest(text: &str) -> String {
    format!("{:x}", Sha256::digest(text))
}

/// The text itself if it can be the name of a directory, and else its digest. The author of a pod may have chosen it.
pub fn directory_name(text: &str) -> String {
    const MAX_BYTES: usize = 254;
    let is_usable = (1..=MAX_BYTES).contains(&text.len()) && !text.starts_with('.') && !text.contains(['/', '\0']);
    if is_usable { text.to_owned() } else { digest(text) }
}

pub async fn unmount(path: &Path) -> io::Result<()> {
    let path = path.to_owned();
    on_own_thread(move || mount::unmount(&path)).await
}

/// For a plug-in that is called with a volume that it has not located.
pub fn wrong_plugin() -> DriverError {
    DriverError::Refused("the volume's type differs from its recorded type".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_names_a_directory_elsewhere() {
        assert_eq!(
            directory_name("192.0.2.1:3260-iqn.2026-01.com.example:a-lun-0"),
            "192.0.2.1:3260-iqn.2026-01.com.example:a-lun-0"
        );
        for text in ["", "..", "iqn.2026-01.com.example:/../../etc", "a\0", &"a".repeat(300)] {
            assert_eq!(directory_name(text), digest(text), "{text:?}");
        }
    }
}
