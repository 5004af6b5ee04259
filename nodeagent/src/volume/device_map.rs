//! The two paths at which other programs find a pod's raw block volume (`MapBlockVolume` in `pkg/volume/util`). Containers get
//! the device without them. All calls block.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use trireme_containers::mounts::is_mount_point;

use super::{VOLUME_DEVICES, mount, mount_point, pod_directory};
use crate::drivers::dir::path_in_pods;

pub struct DeviceMap {
    data_dir: PathBuf,
    /// A link to the device, in the pod's directory.
    link: PathBuf,
    /// A bind mount of the device, in a directory that has one for each pod of the volume.
    bind: PathBuf,
}

impl DeviceMap {
    /// `kind` is the kubelet's name of the plug-in, and `global_dir` its directory for this PersistentVolume.
    pub fn new(data_dir: &Path, uid: &str, kind: &str, volume_name: &str, global_dir: &Path) -> Self {
        let link = pod_directory(data_dir, uid).join(VOLUME_DEVICES).join(format!("kubernetes.io~{kind}")).join(volume_name);
        Self { data_dir: data_dir.to_owned(), link, bind: global_dir.join(uid) }
    }

    pub fn create(&self, device: &Path) -> io::Result<()> {
        let failed = |error| io::Error::other(format!("failed to map the block device {}: {error}", device.display()));
        device.canonicalize().and_then(|device| self.point_to(&device)).map_err(failed)
    }

    fn point_to(&self, device: &Path) -> io::Result<()> {
        for dir in [self.link.parent(), self.bind.parent()].into_iter().flatten() {
            fs::create_dir_all(dir)?;
        }
        // The programs that follow the link run in pods.
        let target = path_in_pods(&self.data_dir, device);
        if fs::read_link(&self.link).ok().as_ref() != Some(&target) {
            mount::unmount(&self.bind)?;
            mount_point::remove(&self.link)?;
            symlink(target, &self.link)?;
        }
        if !is_mount_point(&self.bind)? {
            File::create(&self.bind)?;
            mount::bind(device, &self.bind)?;
        }
        Ok(())
    }

    /// Succeeds if nothing is mapped.
    pub fn remove(&self) -> io::Result<()> {
        mount_point::remove(&self.link)?;
        mount::unmount(&self.bind)?;
        mount_point::remove_with_parent(&self.bind)
    }
}
