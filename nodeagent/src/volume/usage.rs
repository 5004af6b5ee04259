//! How much space the volumes of a pod use.

use std::{io, path::Path};

use trireme_containers::{
    mounts::is_mount_point,
    usage::{file_system, tree_usage},
};

pub use super::record::Medium;
use super::record::VolumeRecord;

/// Capacity and free space are those of the file system that contains the volume.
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

/// Measures the volumes on these media. Leaves out those that fail, for example because they are being removed. Blocking.
pub fn of_pod(data_dir: &Path, uid: &str, media: &[Medium]) -> Vec<VolumeUsage> {
    let records = VolumeRecord::of_pod(data_dir, uid).unwrap_or_default();
    let medium = |record: &VolumeRecord| record.location.medium.filter(|medium| record.is_ready && media.contains(medium));
    records.iter().filter_map(|record| measure(record, medium(record)?).ok()).collect()
}

fn measure(record: &VolumeRecord, medium: Medium) -> io::Result<VolumeUsage> {
    let path = &record.location.path;
    let whole = file_system(path)?;
    let local = record.claim.as_ref().and_then(|claim| claim.spec.local.as_ref());
    let has_own_file_system = medium == Medium::Memory || local.is_some_and(|local| !Path::new(&local.path).is_dir());
    let (used_bytes, inodes_used) = if has_own_file_system && is_mount_point(path)? {
        (whole.used_bytes, whole.inodes.saturating_sub(whole.inodes_free))
    } else {
        tree_usage(path).map(|tree| (tree.bytes, tree.inodes))?
    };
    Ok(VolumeUsage {
        name: record.name.clone(),
        claim: record.claim.as_ref().map(|claim| claim.claim_name.clone()),
        medium,
        used_bytes,
        capacity_bytes: whole.capacity_bytes,
        available_bytes: whole.available_bytes,
        inodes_used,
        inodes: whole.inodes,
        inodes_free: whole.inodes_free,
    })
}
