//! `configMap`, `secret`, `downwardAPI` and `projected`: files with content from the API.

use std::{io, path::Path};

use k8s_openapi::api::core::v1::Volume;

use crate::volume::{
    atomic, nested,
    ownership::Access,
    payload,
    plugin::{VolumeContext, VolumePlugin, VolumeSource},
    record::{Location, Medium, PROJECTED, VolumeRecord},
    tmpfs,
};

pub struct Projected;

impl VolumePlugin for Projected {
    fn name(&self) -> &'static str {
        PROJECTED
    }

    fn locate(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>) -> Option<Location> {
        // Secrets and tokens must never be written to a disk.
        let (kind, medium) = match source.volume {
            Volume { config_map: Some(_), .. } => ("configmap", Medium::Disk),
            Volume { secret: Some(_), .. } => ("secret", Medium::Memory),
            Volume { downward_api: Some(_), .. } => ("downward-api", Medium::Memory),
            Volume { projected: Some(_), .. } => ("projected", Medium::Memory),
            _ => return None,
        };
        // Read-only, because the agent continues to write there as root.
        Some(Location { path: context.directory(kind, source), read_only: true, medium: Some(medium) })
    }

    fn set_up(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>, record: &VolumeRecord) -> io::Result<()> {
        let Location { path, medium, .. } = &record.location;
        let files = payload::volume_files(source.volume, context.downward, context.referenced);
        let mut files = files.ok_or(io::ErrorKind::InvalidInput)?.map_err(io::Error::other)?;
        let fs_group = context.fs_group();
        let access = Access::new(0o777, fs_group);
        access.create_dir(path)?;
        if *medium == Some(Medium::Memory) && context.is_real() {
            tmpfs::ensure(path, access, Some(context.memory_volume_bytes(None)))?;
        }
        nested::create_dirs(context.downward.pod, &source.volume.name, path, &files)?;
        for file in files.values_mut() {
            // With the final mode, a file that has not changed is not written again.
            if fs_group.is_some() {
                file.mode |= 0o440;
            }
            if !context.is_real() {
                file.owner = None;
            }
        }
        let set_group = |dir: &Path| fs_group.map_or(Ok(()), |group| group.allow_reading(dir));
        atomic::write(path, &files, context.now, set_group).map(drop)
    }

    /// The files stay when their ConfigMap or Secret is deleted.
    fn is_usable(&self, record: &VolumeRecord) -> bool {
        atomic::is_written(&record.location.path)
    }
}
