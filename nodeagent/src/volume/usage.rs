//! How much space the volumes of a pod use.

use std::{io, path::Path};

use trireme_containers::{
    mounts::is_mount_point,
    usage::{FileSystem, file_system, tree_usage},
};

pub use super::record::Medium;
use super::record::{ClaimedVolume, VolumeRecord};

/// Capacity and free space refer to the file system that contains the volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeUsage {
    pub name: String,
    /// The name of the PersistentVolumeClaim.
    pub claim: Option<String>,
    pub medium: Medium,
    pub used_bytes: u64,
    pub capacity_bytes: u64,
    pub available_bytes: u64,
    pub inodes_used: u64,
    pub inodes: u64,
    pub inodes_free: u64,
}

impl VolumeUsage {
    /// For a volume that is a whole file system.
    pub fn of_file_system(name: &str, claim: Option<&ClaimedVolume>, medium: Medium, whole: FileSystem) -> Self {
        Self {
            name: name.to_owned(),
            claim: claim.map(|claim| claim.claim_name.clone()),
            medium,
            used_bytes: whole.used_bytes,
            capacity_bytes: whole.capacity_bytes,
            available_bytes: whole.available_bytes,
            inodes_used: whole.inodes.saturating_sub(whole.inodes_free),
            inodes: whole.inodes,
            inodes_free: whole.inodes_free,
        }
    }
}

/// Measures the volumes on these media of the node. Leaves out those that fail, for example because they are being removed.
/// Blocking.
pub fn of_pod(data_dir: &Path, uid: &str, media: &[Medium]) -> Vec<VolumeUsage> {
    let records = VolumeRecord::of_pod(data_dir, uid).unwrap_or_default();
    let medium = |record: &VolumeRecord| record.location.medium.filter(|medium| record.is_ready && media.contains(medium));
    let records = records.iter().filter(|record| record.remote.is_none());
    records.filter_map(|record| measure(record, medium(record)?).ok()).collect()
}

fn measure(record: &VolumeRecord, medium: Medium) -> io::Result<VolumeUsage> {
    let path = &record.location.path;
    let whole = file_system(path)?;
    let local = record.claim.as_ref().and_then(|claim| claim.spec.local.as_ref());
    let has_own_file_system = medium == Medium::Memory || local.is_some_and(|local| !Path::new(&local.path).is_dir());
    let usage = VolumeUsage::of_file_system(&record.name, record.claim.as_ref(), medium, whole);
    if has_own_file_system && is_mount_point(path)? {
        return Ok(usage);
    }
    let tree = tree_usage(path)?;
    Ok(VolumeUsage { used_bytes: tree.bytes, inodes_used: tree.inodes, ..usage })
}
