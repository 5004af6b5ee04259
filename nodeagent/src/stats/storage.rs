//! What pods have written: writable layers, logs and volumes. Directories are only measured when somebody asks.

use std::{
    collections::BTreeMap,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use trireme_containers::{
    runtime::{PodIdentity, Runtime},
    usage::{FileSystem, TreeUsage, file_system, tree_usage},
};
use trireme_system::spawn_blocking;

use super::cache::Cache;
use crate::{
    log,
    volume::{
        self,
        remote::manager::RemoteVolumes,
        usage::{Medium, VolumeUsage},
    },
};

#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    pub device: u64,
    pub space: FileSystem,
}

/// The file systems of a node. Often they are all the same.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disks {
    /// The one with the pods' volumes: the kubelet's `nodefs`.
    pub node: Option<Disk>,
    pub images: Option<Disk>,
    pub writable_layers: Option<Disk>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct ContainerStorage {
    pub writable_layer: TreeUsage,
    pub logs: TreeUsage,
}

/// What is removed together with a pod.
#[derive(Clone, Default)]
pub struct PodStorage {
    /// By name.
    pub containers: BTreeMap<String, ContainerStorage>,
    pub volumes: Vec<VolumeUsage>,
    /// The hosts file and the termination logs, which containers can write to.
    pub other_files: TreeUsage,
}

impl PodStorage {
    pub fn writable_layers(&self) -> TreeUsage {
        self.containers.values().map(|container| container.writable_layer).sum()
    }

    pub fn logs_and_volumes(&self) -> TreeUsage {
        let volumes = self.volumes.iter().filter(|volume| volume.medium == Medium::Disk);
        let volumes = volumes.map(|volume| TreeUsage { bytes: volume.used_bytes, inodes: volume.inodes_used });
        self.containers.values().map(|container| container.logs).chain(volumes).chain([self.other_files]).sum()
    }

    /// The pod's `ephemeral-storage`.
    pub fn total(&self) -> TreeUsage {
        self.writable_layers() + self.logs_and_volumes()
    }
}

pub struct StorageMeter {
    runtime: Arc<dyn Runtime>,
    data_dir: Option<PathBuf>,
    remote: Option<Arc<RemoteVolumes>>,
    ephemeral: Cache<PodStorage>,
    /// Separate, so that a large database does not delay the checks of limits.
    persistent: Cache<Vec<VolumeUsage>>,
}

impl StorageMeter {
    /// Results are kept for at least `min_age`.
    pub fn new(
        runtime: Arc<dyn Runtime>,
        data_dir: Option<PathBuf>,
        remote: Option<Arc<RemoteVolumes>>,
        min_age: Duration,
    ) -> Self {
        Self { runtime, data_dir, remote, ephemeral: Cache::new(min_age), persistent: Cache::new(min_age) }
    }

    pub async fn disks(&self) -> Disks {
        let dirs = self.runtime.storage_dirs().await;
        Disks {
            node: self.data_dir.as_deref().and_then(disk_at),
            images: dirs.as_ref().and_then(|dirs| disk_at(&dirs.images)),
            writable_layers: dirs.and_then(|dirs| disk_at(&dirs.writable_layers)),
        }
    }

    /// `None` until the pod's first measurement has ended.
    pub async fn ephemeral(&self, pod: &PodIdentity) -> Option<PodStorage> {
        self.ephemeral.get(&pod.uid, measure_ephemeral(Arc::clone(&self.runtime), self.data_dir.clone()?, pod.clone())).await
    }

    pub async fn persistent(&self, uid: &str) -> Vec<VolumeUsage> {
        let (Some(data_dir), Some(remote)) = (self.data_dir.clone(), self.remote.clone()) else { return Vec::new() };
        let pod = uid.to_owned();
        let measure = async move {
            let mut all = remote.measure(&pod).await;
            all.extend(
                spawn_blocking(move || volume::usage::of_pod(&data_dir, &pod, &[Medium::Persistent])).await.unwrap_or_default(),
            );
            all
        };
        self.persistent.get(uid, measure).await.unwrap_or_default()
    }

    /// Forgets the other pods.
    pub fn retain(&self, is_known: impl Fn(&str) -> bool) {
        self.ephemeral.retain(&is_known);
        self.persistent.retain(&is_known);
    }
}

fn disk_at(path: &Path) -> Option<Disk> {
    Some(Disk { device: path.metadata().ok()?.dev(), space: file_system(path).ok()? })
}

async fn measure_ephemeral(runtime: Arc<dyn Runtime>, data_dir: PathBuf, pod: PodIdentity) -> PodStorage {
    let (_, mut instances) = runtime.pod_state(&pod).await.unwrap_or_default();
    instances.retain(|instance| instance.finished_at.is_none());
    let mut containers = BTreeMap::new();
    for instance in instances {
        let writable_layer = runtime.writable_layer(&instance.id).await.unwrap_or_default();
        containers.insert(instance.name, ContainerStorage { writable_layer, ..ContainerStorage::default() });
    }
    let measure = move || {
        for (name, container) in &mut containers {
            container.logs = tree_usage(&log::pod_directory(&data_dir, &pod).join(name)).unwrap_or_default();
        }
        let dir = volume::pod_directory(&data_dir, &pod.uid);
        let hosts = dir.join(volume::HOSTS_FILE).metadata().map(|file| TreeUsage { bytes: file.len(), inodes: 1 });
        let other_files = hosts.into_iter().chain(tree_usage(&dir.join(volume::TERMINATION_LOGS))).sum();
        PodStorage {
            containers,
            volumes: volume::usage::of_pod(&data_dir, &pod.uid, &[Medium::Disk, Medium::Memory]),
            other_files,
        }
    };
    spawn_blocking(measure).await.unwrap_or_default()
}
