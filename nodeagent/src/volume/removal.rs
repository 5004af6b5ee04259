//! Removes the volumes and the directory of a pod whose containers have ended. All calls block.
//!
//! Only the volumes that end with their pod are deleted with their files. Of all others, the agent removes the empty mount point.

use std::{
    io,
    path::{Path, PathBuf},
};

use trireme_containers::{
    files::remove_tree,
    mounts::{is_mount_point, unmount_under},
};

use super::{
    SUB_PATHS, VOLUME_DEVICES, VOLUMES, mount, mount_point, names_in,
    plugins::PLUGINS,
    pod_directory,
    record::{self, VolumeRecord},
};

/// In `volumes/` of a pod, the directories of `emptyDir` and of the volumes with content from the API or from an image.
const DISPOSABLE_KINDS: [&str; 6] = [
    "kubernetes.io~image",
    "kubernetes.io~empty-dir",
    "kubernetes.io~configmap",
    "kubernetes.io~secret",
    "kubernetes.io~downward-api",
    "kubernetes.io~projected",
];
const CSI_KIND: &str = "kubernetes.io~csi";

pub(super) fn unmount_volume(data_dir: &Path, uid: &str, record: &VolumeRecord) -> io::Result<()> {
    for plugin in PLUGINS.iter().filter(|plugin| plugin.name() == record.plugin) {
        plugin.tear_down(data_dir, uid, record)?;
    }
    Ok(())
}

/// Removes the volumes of a pod. The files on what was mounted stay.
///
/// # Errors
/// If something cannot be unmounted or removed; the call can be repeated. `DirectoryNotEmpty` means that files were found in a
/// mount point. The pod's Secrets and records are gone by then.
pub fn release(data_dir: &Path, uid: &str) -> io::Result<()> {
    let records = VolumeRecord::of_pod(data_dir, uid)?;
    if let Some(record) = records.iter().find(|record| record.remote.is_some()) {
        return Err(io::Error::other(format!("the volume {:?} must first be removed by its plugin", record.name)));
    }
    let pod = pod_directory(data_dir, uid);
    let volumes = pod.join(VOLUMES);
    unmount_sub_paths(&pod)?;
    for record in &records {
        unmount_volume(data_dir, uid, record)?;
    }
    for kind in DISPOSABLE_KINDS {
        remove_with_mounts(&volumes.join(kind))?;
    }
    // A record may have been lost. The mounts of a CSI driver are one level deeper, and only the driver may remove them.
    for path in paths_two_levels_below(&volumes)? {
        mount::unmount(&path)?;
    }
    remove_tree(&record::directory(data_dir, uid))?;

    let csi_volumes = volumes.join(CSI_KIND);
    for name in names_in(&csi_volumes)? {
        mount_point::remove_with_csi_data(&csi_volumes.join(name).join("mount"))?;
    }
    for path in sub_path_binds(&pod)? {
        mount_point::remove(&path)?;
    }
    for parent in [volumes, pod.join(VOLUME_DEVICES), pod.join(SUB_PATHS)] {
        for name in names_in(&parent)? {
            mount_point::remove_with_entries(&parent.join(name))?;
        }
        mount_point::remove(&parent)?;
    }
    Ok(())
}

/// # Errors
/// If something cannot be unmounted.
pub fn unmount_sub_paths(pod_directory: &Path) -> io::Result<()> {
    for path in sub_path_binds(pod_directory)? {
        mount::unmount(&path)?;
    }
    Ok(())
}

/// The paths `VOLUME/CONTAINER/NUMBER`, and the paths `CONTAINER/NUMBER` of pods that started with Trireme 0.3 or earlier.
fn sub_path_binds(pod_directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut binds = Vec::new();
    for path in paths_two_levels_below(&pod_directory.join(SUB_PATHS))? {
        let names = if is_mount_point(&path)? { Vec::new() } else { names_in(&path)? };
        if !names.is_empty() && names.iter().all(|name| name.parse::<usize>().is_ok()) {
            binds.extend(names.iter().map(|name| path.join(name)));
        } else {
            binds.push(path);
        }
    }
    Ok(binds)
}

/// Removes the volumes of a pod, then its directory.
///
/// # Errors
/// As [`release`].
pub fn tear_down(data_dir: &Path, uid: &str) -> io::Result<()> {
    release(data_dir, uid)?;
    remove_with_mounts(&pod_directory(data_dir, uid))
}

fn paths_two_levels_below(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for name in names_in(directory)? {
        let child = directory.join(name);
        paths.extend(names_in(&child)?.into_iter().map(|name| child.join(name)));
    }
    Ok(paths)
}

/// The mounts that containers propagate and the mounts of older agents have no record. The machine's list of mounts is long, so
/// it is read only if such a mount stops the removal.
fn remove_with_mounts(directory: &Path) -> io::Result<()> {
    remove_tree(directory).or_else(|_| unmount_under(directory).and_then(|()| remove_tree(directory)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::volume::{mount::MountOptions, volume_directory};

    #[test]
    fn files_in_the_mount_point_of_a_persistent_volume_stay() {
        for mount_point in [
            "volumes/kubernetes.io~csi/data/mount",
            "volumes/kubernetes.io~nfs/data",
            "volumes/kubernetes.io~iscsi/data",
            "volumes/kubernetes.io~fc/data",
            "volumes/kubernetes.io~flexvolume/data",
            "volumes/kubernetes.io~local-volume/data",
            "volumes/example~disks/data",
            "volume-subpaths/container/0",
            "volume-subpaths/data/container/0",
        ] {
            let root = tempfile::tempdir().unwrap();
            let pod = pod_directory(root.path(), "u");
            let secret = volume_directory(root.path(), "u", "secret", "login");
            let tables = pod.join(mount_point).join("tables");
            let ledger = pod.join(mount_point).join("ledger");
            fs::create_dir_all(secret.join("..data")).unwrap();
            fs::create_dir_all(&tables).unwrap();
            fs::write(&ledger, "paid").unwrap();

            let refusal = tear_down(root.path(), "u").unwrap_err();
            assert_eq!(refusal.kind(), io::ErrorKind::DirectoryNotEmpty, "{mount_point}");
            assert!(refusal.to_string().contains(mount_point), "{refusal}");
            assert!(ledger.exists() && tables.exists() && !secret.exists(), "{mount_point}");

            fs::remove_file(ledger).unwrap();
            fs::remove_dir(tables).unwrap();
            tear_down(root.path(), "u").unwrap();
            assert!(!pod.exists(), "{mount_point}");
        }
    }

    #[test]
    #[ignore = "needs root to mount"]
    fn the_mount_of_a_csi_driver_is_never_unmounted() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = root.path().canonicalize().unwrap();
        let disk = data_dir.join("disk");
        let target = volume_directory(&data_dir, "u", "csi", "data").join("mount");
        fs::create_dir(&disk).unwrap();
        mount::dir(&disk, &target, &MountOptions::parse(&[])).unwrap();

        let outcome = tear_down(&data_dir, "u").map_err(|error| error.kind());
        let is_mounted = is_mount_point(&target).unwrap();
        mount::unmount(&target).unwrap();
        assert_eq!((outcome, is_mounted), (Err(io::ErrorKind::ResourceBusy), true));
    }
}
