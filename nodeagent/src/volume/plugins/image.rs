//! `image`: the files of a container image, read-only (KEP-4639). The pod keeps the image that it got first.

use std::{fs, io, path::Path};

use trireme_containers::mounts::is_mount_point;

use crate::volume::{
    plugin::{VolumeContext, VolumePlugin, VolumeSource},
    record::{Location, VolumeRecord},
    volume_directory,
};

pub struct ImageVolume;

/// Whether the pod's worker must fetch the image of a volume.
pub fn is_missing(data_dir: &Path, uid: &str, name: &str) -> bool {
    !is_mount_point(&volume_directory(data_dir, uid, ImageVolume.name(), name)).unwrap_or(false)
}

impl VolumePlugin for ImageVolume {
    fn name(&self) -> &'static str {
        "image"
    }

    fn locate(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>) -> Option<Location> {
        source.volume.image.as_ref()?;
        Some(Location { path: context.directory(self.name(), source), read_only: true, medium: None })
    }

    fn set_up(&self, context: &VolumeContext<'_>, _: VolumeSource<'_>, record: &VolumeRecord) -> io::Result<()> {
        let target = &record.location.path;
        fs::create_dir_all(target)?;
        if !context.is_real() || is_mount_point(target)? {
            return Ok(());
        }
        let image = context.fetched.images.get(&record.name).ok_or_else(|| io::Error::other("the image has not been pulled"))?;
        image.runtime.mount_image(&image.id, target).map_err(io::Error::other)
    }
}
