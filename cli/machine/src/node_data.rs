//! The data directory of a stopped node: which parts of it hold users' data, and deleting the others.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;

use crate::services::{remove, remove_or_empty};

/// What every node creates in its data directory.
const OWN_ENTRIES: [&str; 7] = ["authority-key", "dns.json", "images", "masters", "node.json", "pods", "runtime"];
/// The volumes of the built-in provisioner.
const PROVISIONED: &str = "pods/volumes";
/// The mount points of drivers. A pod writes to the node's own disk there if the driver's mount has not reached the node. `*`
/// stands for any name, `DIGEST` for a SHA-256, and `FLEX` for any type of volume that is not built in.
const MOUNT_POINTS: [&str; 6] = [
    "pods/pods/*/volumes/kubernetes.io~csi/*/mount",
    "pods/pods/*/volumes/FLEX/*",
    "pods/plugins/kubernetes.io/csi/*/*/globalmount",
    "pods/plugins/kubernetes.io/flexvolume/*/mounts/*",
    "pods/plugins/kubernetes.io/flexvolume/*/*/mounts/*",
    "pods/plugins/kubernetes.io/flexvolume/DIGEST",
];
const BUILT_IN_TYPES: [&str; 11] =
    ["configmap", "csi", "downward-api", "empty-dir", "fc", "image", "iscsi", "local-volume", "nfs", "projected", "secret"];
const DIGEST_LENGTH: usize = 64;
/// The provisioner's own records, beside its volumes.
const CLAIM_RECORDS: &str = ".claims";

/// The directory of the built-in provisioner, if it has volumes.
pub fn provisioned_volumes(data: &Path) -> Option<PathBuf> {
    let directory = data.join(PROVISIONED);
    let has_volumes = entries(&directory).iter().any(|entry| !entry.ends_with(CLAIM_RECORDS));
    has_volumes.then_some(directory)
}

/// The directories below `data` that have files of volumes. The volumes must be unmounted.
pub fn volumes(data: &Path) -> Vec<PathBuf> {
    let mount_points = MOUNT_POINTS.iter().flat_map(|pattern| expand(data, pattern));
    provisioned_volumes(data).into_iter().chain(mount_points.filter(|directory| !entries(directory).is_empty())).collect()
}

fn expand(root: &Path, pattern: &str) -> Vec<PathBuf> {
    let mut paths = vec![root.to_owned()];
    for part in pattern.split('/') {
        paths = paths.iter().flat_map(|path| entries(path)).filter(|entry| matches(part, entry)).collect();
    }
    paths
}

fn matches(part: &str, entry: &Path) -> bool {
    let name = entry.file_name().unwrap_or_default().to_string_lossy();
    match part {
        "*" => true,
        "DIGEST" => name.len() == DIGEST_LENGTH,
        "FLEX" => name.strip_prefix("kubernetes.io~").is_none_or(|kind| !BUILT_IN_TYPES.contains(&kind)),
        _ => name == part,
    }
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// A link may lead to a directory that also has files of the user, and those stay too.
pub fn delete_all_but_volumes(data: &Path) -> Result<()> {
    let mut kept = volumes(data);
    if data.is_symlink() {
        kept.extend(entries(data).into_iter().filter(|entry| !OWN_ENTRIES.iter().any(|own| entry.ends_with(own))));
    }
    if kept.is_empty() { remove_or_empty(data) } else { delete_except(data, &kept) }
}

fn delete_except(path: &Path, kept: &[PathBuf]) -> Result<()> {
    if kept.iter().any(|one| one == path) {
        return Ok(());
    }
    if !kept.iter().any(|one| one.starts_with(path)) {
        return remove(path);
    }
    for entry in entries(path) {
        delete_except(&entry, kept)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_volumes_stay() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("node");
        let kept = [
            "pods/volumes/pvc-1",
            "pods/pods/1/volumes/kubernetes.io~csi/pv/mount/table",
            "pods/plugins/kubernetes.io/csi/driver/1f/globalmount/table",
            "pods/pods/1/volumes/example~disks/pv/table",
            "pods/plugins/kubernetes.io/flexvolume/example/disks/mounts/pv/table",
        ];
        let deleted = [
            "images/layers",
            "pods/logs",
            "pods/pods/1/volumes/kubernetes.io~secret/token/key",
            "pods/pods/2/volumes/kubernetes.io~csi/pv/mount",
            "pods/plugins/kubernetes.io/flexvolume/other/disks/mounts",
        ];
        for path in kept.iter().chain(&deleted).chain(&["pods/volumes/.claims"]) {
            fs::create_dir_all(data.join(path)).unwrap();
        }
        delete_all_but_volumes(&data).unwrap();
        assert_eq!(kept.map(|path| data.join(path).exists()), [true; 5]);
        assert_eq!(deleted.map(|path| data.join(path).exists()), [false; 5]);

        for path in kept {
            remove(data.join(path)).unwrap();
        }
        delete_all_but_volumes(&data).unwrap();
        assert!(!data.exists());
    }

    #[test]
    fn files_of_the_user_behind_a_link_stay() {
        let root = tempfile::tempdir().unwrap();
        let [disk, link] = ["disk", "link"].map(|name| root.path().join(name));
        fs::create_dir_all(disk.join("images")).unwrap();
        fs::write(disk.join("photos.tar"), "precious").unwrap();
        std::os::unix::fs::symlink(&disk, &link).unwrap();
        delete_all_but_volumes(&link).unwrap();
        assert_eq!(entries(&disk), [disk.join("photos.tar")]);
    }
}
