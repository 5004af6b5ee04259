//! A remote volume of a pod, together with its plug-in and its location.

use std::{io, sync::Arc};

use trireme_containers::runtime::RuntimeKind;

use super::{
    plugin::{PodVolume, RemotePlugin, VolumeLocation},
    users::UserKey,
};
use crate::{
    drivers::host::on_own_thread,
    volume::{
        device_map::DeviceMap,
        record::{Location, Medium, VolumeRecord},
    },
};

#[derive(Clone)]
pub struct LocatedVolume {
    pub plugin: Arc<dyn RemotePlugin>,
    pub volume: PodVolume,
    pub location: VolumeLocation,
}

impl LocatedVolume {
    pub fn key(&self) -> UserKey {
        (self.volume.uid.clone(), self.volume.name.clone())
    }

    pub fn record(&self, is_ready: bool) -> VolumeRecord {
        let PodVolume { name, claim, remote, read_only, format, .. } = self.volume.clone();
        let location = Location { path: self.location.path.clone(), read_only, medium: Some(Medium::Persistent) };
        VolumeRecord { format, name, plugin: self.plugin.name().to_owned(), location, claim, is_ready, remote: Some(remote) }
    }

    /// `None` unless it is a raw block volume.
    fn device_map(&self) -> Option<DeviceMap> {
        let Self { plugin, volume, .. } = self;
        if !volume.is_raw_block() || volume.host.runtime_kind != RuntimeKind::Real {
            return None;
        }
        let global_dir = plugin.global_map_directory(volume)?;
        Some(DeviceMap::new(&volume.host.data_dir, &volume.uid, plugin.name(), volume.volume_name(), &global_dir))
    }

    pub async fn map_device(&self) -> io::Result<()> {
        let Some(map) = self.device_map() else { return Ok(()) };
        let device = self.location.path.clone();
        on_own_thread(move || map.create(&device)).await
    }

    pub async fn unmap_device(&self) -> io::Result<()> {
        let Some(map) = self.device_map() else { return Ok(()) };
        on_own_thread(move || map.remove()).await
    }
}
