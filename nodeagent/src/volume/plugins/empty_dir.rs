//! `emptyDir`: a folder on the disk or in memory that ends with its pod.

use std::io;

use crate::{
    pod::quantity::to_units,
    volume::{
        ownership::Access,
        plugin::{Source, VolumeContext, VolumePlugin},
        record::{Location, Medium, VolumeRecord},
        tmpfs,
    },
};

pub struct EmptyDir;

impl VolumePlugin for EmptyDir {
    fn name(&self) -> &'static str {
        "empty-dir"
    }

    fn locate(&self, context: &VolumeContext<'_>, source: Source<'_>) -> Option<Location> {
        let medium =
            if source.volume.empty_dir.as_ref()?.medium.as_deref() == Some("Memory") { Medium::Memory } else { Medium::Disk };
        Some(Location { path: context.directory(self.name(), source), read_only: false, medium: Some(medium) })
    }

    fn set_up(&self, context: &VolumeContext<'_>, source: Source<'_>, record: &VolumeRecord) -> io::Result<()> {
        let Location { path, medium, .. } = &record.location;
        let access = Access::new(0o777, context.fs_group());
        access.create_folder(path)?;
        if *medium == Some(Medium::Memory) && context.is_real() {
            let limit = source.volume.empty_dir.as_ref().and_then(|source| to_units(&source.size_limit.as_ref()?.0));
            tmpfs::ensure(path, access, limit.and_then(|limit| u64::try_from(limit).ok()))?;
        }
        Ok(())
    }
}
