//! `local` PersistentVolumes with a file system: a directory or a disk of the node, or a file of the built-in provisioner.

use std::{
    fs, io,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
};

use k8s_openapi::api::core::v1::LocalVolumeSource;
use nix::mount::MsFlags;
use parking_lot::Mutex;
use trireme_containers::mounts::is_mount_point;

use crate::{
    pod::model::spec,
    volume::{
        disk,
        mount::{self, MountOptions},
        mount_point, names_in,
        plugin::{VolumeContext, VolumePlugin, VolumeSource, is_read_only_claim},
        plugin_directory, pods_directory, provisioner,
        record::{ClaimedVolume, Location, Medium, VolumeRecord},
        size_limit::VolumeFile,
        volume_directory,
    },
};

const NAME: &str = "local-volume";

/// Two pods must not both find a disk empty, and the last pod of a disk must not miss a new one.
static DISKS: Mutex<()> = Mutex::new(());

pub struct Local;

impl VolumePlugin for Local {
    fn name(&self) -> &'static str {
        NAME
    }

    fn locate(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>) -> Option<Location> {
        source.persistent()?.local.as_ref()?;
        let read_only = source.is_read_only_claim() || options(context, source.claim?).flags.contains(MsFlags::MS_RDONLY);
        Some(Location { path: context.directory(NAME, source), read_only, medium: Some(Medium::Persistent) })
    }

    fn set_up(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>, record: &VolumeRecord) -> io::Result<()> {
        let claim = source.claim.ok_or(io::ErrorKind::InvalidInput)?;
        let local = claim.spec.local.as_ref().ok_or(io::ErrorKind::InvalidInput)?;
        let Location { path: target, read_only, .. } = &record.location;
        if !context.is_real() {
            return fs::create_dir_all(target);
        }
        if !is_mount_point(target)? {
            attach(context.data_dir, local, target, &options(context, claim))
                .map_err(|error| io::Error::other(format!("failed to mount {:?}: {error}", local.path)))?;
        }
        if is_disk(local) {
            let global = global_mount(context.data_dir, &claim.volume_name);
            let _lock = DISKS.lock();
            if !is_mount_point(&global)? {
                fs::create_dir_all(&global)?;
                mount::bind(target, &global)?;
            }
        }
        // As in the kubelet, files do not change their group while another pod uses them.
        if !record.is_ready
            && !read_only
            && let Some(group) = context.fs_group()
            && !VolumeRecord::any_of_volume(context.data_dir, &claim.volume_name, |_, other| is_writable(other))?
        {
            group.allow_writing(target)?;
        }
        Ok(())
    }

    fn tear_down(&self, data_dir: &Path, _: &str, record: &VolumeRecord) -> io::Result<()> {
        mount::unmount(&record.location.path)?;
        let global = global_mount(data_dir, record.volume_name());
        if !is_mount_point(&global)? && !global.exists() {
            return Ok(());
        }
        let _lock = DISKS.lock();
        for uid in names_in(&pods_directory(data_dir))? {
            if is_mount_point(&volume_directory(data_dir, &uid, NAME, record.volume_name()))? {
                return Ok(());
            }
        }
        mount::unmount(&global)?;
        mount_point::remove(&global)
    }
}

/// Grows the file system of a disk to the disk's size. A directory and a raw block volume need no step.
pub fn grow(claim: &ClaimedVolume, mount_point: &Path) -> io::Result<()> {
    let Some(local) = claim.spec.local.as_ref().filter(|local| is_disk(local) && !claim.is_raw_block()) else { return Ok(()) };
    if !is_mount_point(mount_point)? {
        return Err(io::Error::other("the volume is no longer mounted"));
    }
    disk::grow(&Path::new("/").join(&local.path), mount_point)
}

fn is_disk(local: &LocalVolumeSource) -> bool {
    fs::metadata(Path::new("/").join(&local.path)).is_ok_and(|found| found.file_type().is_block_device())
}

/// Where the kubelet mounts a disk while any pod uses it. Monitoring programs find the disk's PersistentVolume by this path.
fn global_mount(data_dir: &Path, volume_name: &str) -> PathBuf {
    plugin_directory(data_dir, NAME).join("mounts").join(volume_name)
}

fn is_writable(record: &VolumeRecord) -> bool {
    record.is_ready && !record.location.read_only
}

/// A claim that a pod has under several names is mounted once, and writable if one of the names is.
fn options(context: &VolumeContext<'_>, claim: &ClaimedVolume) -> MountOptions {
    let mut options = MountOptions::parse(claim.spec.mount_options.as_deref().unwrap_or_default());
    let is_of_claim =
        |name| matches!(context.fetched.claims.get(name), Some(Ok(other)) if other.volume_name == claim.volume_name);
    if spec(context.downward.pod).volumes.iter().flatten().filter(|volume| is_of_claim(&volume.name)).all(is_read_only_claim) {
        options.flags |= MsFlags::MS_RDONLY;
    }
    options
}

fn attach(data_dir: &Path, local: &LocalVolumeSource, target: &Path, options: &MountOptions) -> io::Result<()> {
    let path = Path::new("/").join(&local.path);
    let kind = fs::metadata(&path)?.file_type();
    if kind.is_dir() {
        return mount::dir(&path, target, options);
    }
    if kind.is_file() && path.parent() == Some(&provisioner::directory(data_dir)) {
        return VolumeFile(&path).mount(target, options);
    }
    if !kind.is_block_device() {
        return Err(io::Error::other("only directory and block device are supported"));
    }
    let _lock = DISKS.lock();
    disk::mount(&path, local.fs_type.as_deref(), target, options)
}
