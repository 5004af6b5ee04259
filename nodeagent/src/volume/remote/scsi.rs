//! What iSCSI and Fibre Channel share: the kernel shows each path to a volume as a SCSI disk, and multipathd may join them.
//!
//! ```text
//! <staging>/device  a link to the disk; containers get this for `volumeMode: Block`
//! <staging>/mount   a link to the mount of its file system, which is at the kubelet's path; up to Trireme 0.3, the mount itself
//! ```

use std::{
    ffi::OsStr,
    fs::{self, File},
    io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    time::Duration,
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, open},
    mount::umount,
    sys::stat::Mode,
};
use tokio::time::{Instant, sleep};
use trireme_containers::mounts::is_mount_point;

use super::{
    plugin::{Ownership, PodVolume, unmount},
    program::Program,
};
use crate::{
    drivers::{error::DriverError, host::on_own_thread},
    volume::{disk, mount::MountOptions, mount_point, names_in},
};

pub const SYSFS: &str = "/sys";
const DEVICE_WAIT: Duration = Duration::from_secs(10);
const DEVICE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What containers get.
pub fn path(volume: &PodVolume, kind: &str, staging: &Path) -> PathBuf {
    if volume.is_raw_block() { staging.join("device") } else { volume.directory(kind) }
}

/// The trimmed content of a file of sysfs. Empty if it is missing.
pub fn attribute(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_default().trim().to_owned()
}

/// The disks, such as `sdb`, that the directory of a SCSI target has for a logical unit, or for all.
pub fn disks_of_target(target: &Path, lun: Option<i32>) -> Vec<String> {
    let is_wanted = |unit: &&String| lun.is_none_or(|lun| unit.ends_with(&format!(":{lun}")));
    let units = names_in(target).unwrap_or_default();
    units.iter().filter(is_wanted).flat_map(|unit| names_in(&target.join(unit).join("block")).unwrap_or_default()).collect()
}

/// The device of multipathd that holds these disks, such as `dm-3`.
pub fn multipath_device(sysfs: &Path, disks: &[String]) -> Option<String> {
    let block = sysfs.join("block");
    let mut holders = disks.iter().flat_map(|disk| names_in(&block.join(disk).join("holders")).unwrap_or_default());
    holders.find(|holder| attribute(&block.join(holder).join("dm/uuid")).starts_with("mpath-"))
}

/// Waits for the volume's disk. With several paths it waits for multipathd, and takes one path if that does not join them.
pub async fn wait_for_device(find_disks: impl Fn() -> Vec<String>) -> Option<PathBuf> {
    let deadline = Instant::now() + DEVICE_WAIT;
    loop {
        let disks = find_disks();
        let is_late = Instant::now() >= deadline;
        let single = if disks.len() == 1 || is_late { disks.first().cloned() } else { None };
        let device = multipath_device(Path::new(SYSFS), &disks).or(single).map(|name| Path::new("/dev").join(name));
        match device.filter(|device| device.exists()) {
            None if !is_late => sleep(DEVICE_POLL_INTERVAL).await,
            device => return device,
        }
    }
}

/// Where the file system of a staged volume is mounted. Does not look into the mount, which could hang.
fn mount_path(staging: &Path) -> PathBuf {
    let link = staging.join("mount");
    fs::read_link(&link).unwrap_or(link)
}

/// Mounts the device's file system at `global_mount`, unless the volume is a raw one. An empty disk is formatted.
pub async fn stage(
    volume: &PodVolume,
    staging: &Path,
    global_mount: &Path,
    device: PathBuf,
    file_system: Option<&str>,
) -> Result<(), DriverError> {
    let link = staging.join("device");
    mount_point::remove(&link)?;
    symlink(&device, link)?;
    if volume.is_raw_block() || is_mount_point(&mount_path(staging))? {
        return Ok(());
    }
    let target = global_mount.to_owned();
    if is_mount_point(&target)? {
        return Err(DriverError::Uncertain(format!("the disk is already mounted at {} for another volume", target.display())));
    }
    mount_point::remove(&staging.join("mount"))?;
    symlink(&target, staging.join("mount"))?;
    let file_system = file_system.map(str::to_owned);
    let options = MountOptions::parse(&volume.mount_options());
    Ok(on_own_thread(move || disk::mount(&device, file_system.as_deref(), &target, &options)).await?)
}

pub async fn publish(volume: &PodVolume, staging: &Path, path: &Path) -> Result<Ownership, DriverError> {
    if !volume.is_raw_block() {
        volume.bind(mount_path(staging), path).await?;
    }
    Ok(Ownership::Change)
}

pub async fn unpublish(volume: &PodVolume, path: &Path) -> Result<(), DriverError> {
    if !volume.is_raw_block() {
        unmount(path).await?;
        mount_point::remove(path)?;
    }
    Ok(())
}

/// Unmounts the file system, and removes the disks from the kernel. Fails while anything on the machine still uses them.
pub async fn unstage(staging: &Path, disks: Vec<String>) -> Result<(), DriverError> {
    let sysfs = Path::new(SYSFS);
    let multipath = multipath_device(sysfs, &disks);
    let devices = multipath.clone().map_or_else(|| disks.clone(), |device| vec![device]);
    let target = mount_path(staging);
    on_own_thread(move || {
        while is_mount_point(&target)? {
            umount(&target)?;
        }
        mount_point::remove(&target)?;
        for device in &devices {
            flush(&Path::new("/dev").join(device))?;
        }
        Ok(())
    })
    .await?;
    if let Some(device) = multipath {
        let program = Program { path: OsStr::new("multipath"), remedy: "install multipath-tools on the node" };
        program.succeed(&["-f", &attribute(&sysfs.join("block").join(device).join("dm/name"))], &[]).await?;
    }
    on_own_thread(move || {
        for disk in &disks {
            fs::write(sysfs.join("block").join(disk).join("device/delete"), "1")?;
        }
        Ok(())
    })
    .await?;
    Ok(())
}

/// An exclusive open fails for a disk that is mounted in any namespace (open(2)). A disk that is out of reach has nothing to
/// save.
fn flush(device: &Path) -> io::Result<()> {
    match open(device, OFlag::O_RDONLY | OFlag::O_EXCL | OFlag::O_CLOEXEC, Mode::empty()) {
        Ok(opened) => File::from(opened).sync_all(),
        Err(Errno::EBUSY) => Err(io::Error::other(format!("{} is still in use on the node", device.display()))),
        Err(Errno::ENOENT | Errno::ENXIO) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
