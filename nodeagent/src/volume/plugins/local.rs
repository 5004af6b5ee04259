//! `local` PersistentVolumes with a file system: a folder or a disk of the node, or a file of the built-in provisioner.

use std::{fs, io, os::unix::fs::FileTypeExt, path::Path};

use k8s_openapi::api::core::v1::LocalVolumeSource;
use nix::mount::MsFlags;
use parking_lot::Mutex;
use trireme_containers::mounts::is_mount_point;

use crate::volume::{
    disk,
    mount::{self, MountOptions},
    plugin::{Source, VolumeContext, VolumePlugin},
    provisioner,
    record::{Location, Medium, VolumeRecord},
    size_limit::VolumeFile,
};

/// Two pods must not both find a disk empty.
static FORMATTING: Mutex<()> = Mutex::new(());

pub struct Local;

impl VolumePlugin for Local {
    fn name(&self) -> &'static str {
        "local-volume"
    }

    fn locate(&self, context: &VolumeContext<'_>, source: Source<'_>) -> Option<Location> {
        source.persistent()?.local.as_ref()?;
        let read_only = options(source).flags.contains(MsFlags::MS_RDONLY);
        Some(Location { path: context.directory(self.name(), source), read_only, medium: Some(Medium::Persistent) })
    }

    fn set_up(&self, context: &VolumeContext<'_>, source: Source<'_>, record: &VolumeRecord) -> io::Result<()> {
        let claim = source.claim.ok_or(io::ErrorKind::InvalidInput)?;
        let local = claim.spec.local.as_ref().ok_or(io::ErrorKind::InvalidInput)?;
        let Location { path: target, read_only, .. } = &record.location;
        if !context.is_real() {
            return fs::create_dir_all(target);
        }
        if !is_mount_point(target)? {
            attach(context.data_dir, local, target, &options(source))
                .map_err(|error| io::Error::other(format!("failed to mount {:?}: {error}", local.path)))?;
        }
        // As in the kubelet, files do not change their group while another pod uses them.
        if let Some(group) = context.fs_group().filter(|_| !record.is_ready && !read_only)
            && !VolumeRecord::any_of_volume(context.data_dir, &claim.volume_name, |_, other| is_writable(other))?
        {
            group.allow_writing(target)?;
        }
        Ok(())
    }
}

fn is_writable(record: &VolumeRecord) -> bool {
    record.is_ready && !record.location.read_only
}

fn options(source: Source<'_>) -> MountOptions {
    let mut options = MountOptions::parse(source.persistent().and_then(|spec| spec.mount_options.as_deref()).unwrap_or_default());
    if source.is_read_only_claim() {
        options.flags |= MsFlags::MS_RDONLY;
    }
    options
}

fn attach(data_dir: &Path, local: &LocalVolumeSource, target: &Path, options: &MountOptions) -> io::Result<()> {
    let path = Path::new("/").join(&local.path);
    let kind = fs::metadata(&path)?.file_type();
    if kind.is_dir() {
        return mount::folder(&path, target, options);
    }
    if kind.is_file() && path.parent() == Some(&provisioner::directory(data_dir)) {
        return VolumeFile(&path).mount(target, options);
    }
    if !kind.is_block_device() {
        return Err(io::Error::other("only directory and block device are supported"));
    }
    let _lock = FORMATTING.lock();
    disk::mount(&path, local.fs_type.as_deref(), target, options)
}
