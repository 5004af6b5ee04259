//! The disks that a pod names without a claim.

use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;
use trireme_placement::volumes::attachment::Attachable;

/// A disk that two pods on one node cannot share, unless both only read it (Kubernetes' `isVolumeConflict`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DiskId {
    Aws(String),
    Gce(String),
    Iscsi(String),
    /// One of the monitors, and the image with its pool.
    Rbd(String, Arc<str>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodDisks {
    /// Sorted, each once. The flag says whether the pod writes to it.
    restricted: Box<[(DiskId, bool)]>,
    /// Driver and handle of the cloud disks.
    pub migrated: Box<[(String, String)]>,
}

impl PodDisks {
    pub fn new(spec: &core::PodSpec, namespace: &str) -> Self {
        let mut restricted = Vec::new();
        let mut migrated = Vec::new();
        for volume in spec.volumes.iter().flatten() {
            add_restricted(volume, &mut restricted);
            // The node reports a disk that cannot be translated.
            if let Some(Ok(disk)) = Attachable::of_inline(volume, namespace)
                && let Some((driver, handle)) = disk.driver_and_handle()
            {
                migrated.push((driver.to_owned(), handle.to_owned()));
            }
        }
        // Of two uses of a disk, the one that writes stays.
        restricted.sort_unstable_by(|left, right| left.0.cmp(&right.0).then(right.1.cmp(&left.1)));
        restricted.dedup_by(|later, earlier| later.0 == earlier.0);
        Self { restricted: restricted.into(), migrated: migrated.into() }
    }

    pub fn is_empty(&self) -> bool {
        self.restricted.is_empty() && self.migrated.is_empty()
    }

    pub fn conflicts_with(&self, other: &Self) -> bool {
        other.restricted.iter().any(|(id, writes)| {
            self.restricted.binary_search_by(|(own, _)| own.cmp(id)).is_ok_and(|at| *writes || self.restricted[at].1)
        })
    }
}

fn add_restricted(volume: &core::Volume, disks: &mut Vec<(DiskId, bool)>) {
    if let Some(disk) = &volume.aws_elastic_block_store {
        // Not even readers can share it.
        disks.push((DiskId::Aws(disk.volume_id.clone()), true));
    } else if let Some(disk) = &volume.gce_persistent_disk {
        disks.push((DiskId::Gce(disk.pd_name.clone()), disk.read_only != Some(true)));
    } else if let Some(disk) = &volume.iscsi {
        disks.push((DiskId::Iscsi(disk.iqn.clone()), disk.read_only != Some(true)));
    } else if let Some(disk) = &volume.rbd {
        let image: Arc<str> = format!("{}/{}", disk.pool.as_deref().unwrap_or_default(), disk.image).into();
        for monitor in &disk.monitors {
            disks.push((DiskId::Rbd(monitor.clone(), Arc::clone(&image)), disk.read_only != Some(true)));
        }
    }
}
