//! `local` PersistentVolumes with `volumeMode: Block`: containers get the device itself.

use std::{fs, io, os::unix::fs::FileTypeExt, path::Path};

use crate::{
    drivers::dir::PLUGINS,
    volume::{
        VOLUME_DEVICES,
        device_map::DeviceMap,
        plugin::{VolumeContext, VolumePlugin, VolumeSource},
        record::{Location, VolumeRecord},
    },
};

pub struct RawBlock;

impl VolumePlugin for RawBlock {
    fn name(&self) -> &'static str {
        "raw-block"
    }

    fn locate(&self, _: &VolumeContext<'_>, source: VolumeSource<'_>) -> Option<Location> {
        let local = source.claim.filter(|claim| claim.is_raw_block())?.spec.local.as_ref()?;
        Some(Location { path: Path::new("/").join(&local.path), read_only: source.is_read_only_claim(), medium: None })
    }

    fn set_up(&self, context: &VolumeContext<'_>, _: VolumeSource<'_>, record: &VolumeRecord) -> io::Result<()> {
        let path = &record.location.path;
        if !context.is_real() {
            return Ok(());
        }
        if !fs::metadata(path).is_ok_and(|found| found.file_type().is_block_device()) {
            return Err(io::Error::other(format!("{} is not a block device", path.display())));
        }
        device_map(context.data_dir, context.uid, record).create(path)
    }

    /// The device itself belongs to the machine.
    fn tear_down(&self, data_dir: &Path, uid: &str, record: &VolumeRecord) -> io::Result<()> {
        device_map(data_dir, uid, record).remove()
    }
}

fn device_map(data_dir: &Path, uid: &str, record: &VolumeRecord) -> DeviceMap {
    // The kubelet writes the plug-in's name with a tilde only here.
    let all = data_dir.join(PLUGINS).join("kubernetes.io~local-volume").join(VOLUME_DEVICES);
    DeviceMap::new(data_dir, uid, "local-volume", record.volume_name(), &all.join(record.volume_name()))
}
