//! A pod's volumes on the node. The directories are the kubelet's: `pods/<uid>/volumes/kubernetes.io~<kind>/<name>`.
//!
//! Start with `plugin.rs`, then read `setup.rs` and one file of `plugins/`. Volumes whose data are not on the node are in
//! `remote/`.

pub mod atomic;
pub mod claim;
mod device_map;
mod disk;
mod expansion;
pub mod local_expansion;
mod mount;
mod mount_point;
pub mod nested;
pub mod ownership;
pub mod payload;
pub mod plugin;
pub mod plugins;
pub mod provisioner;
pub mod record;
pub mod remote;
pub mod removal;
pub mod setup;
pub mod shared_mount;
mod size_limit;
pub mod subpath;
pub mod tmpfs;
pub mod usage;

use std::{
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use crate::drivers::dir::PLUGINS;

/// In a pod's directory. Its containers can write to both.
pub const HOSTS_FILE: &str = "etc-hosts";
pub const TERMINATION_LOGS: &str = "containers";
/// In a pod's directory: its volumes with a file system, its raw block volumes, and its mounts with a `subPath`.
const VOLUMES: &str = "volumes";
const VOLUME_DEVICES: &str = "volumeDevices";
const SUB_PATHS: &str = "volume-subpaths";
/// Describes a CSI volume, in the directory of its mount point.
const CSI_DATA_FILE: &str = "vol_data.json";

/// In the directory of the provisioned volumes.
const PROVISIONER_RECORDS: &str = ".claims";

/// The directory of all pods.
pub fn pods_directory(data_dir: &Path) -> PathBuf {
    data_dir.join("pods")
}

/// The directories in which volumes are mounted.
pub fn mount_directories(data_dir: &Path) -> [PathBuf; 2] {
    [pods_directory(data_dir), data_dir.join(PLUGINS)]
}

/// Creates the directory of all pods. Limits its mode to root and root's group, as it contains Secrets.
///
/// # Errors
/// If the directory cannot be created or belongs to another user.
pub fn make_pods_directory(data_dir: &Path) -> io::Result<()> {
    let dir = pods_directory(data_dir);
    fs::create_dir_all(&dir)?;
    let mode = fs::metadata(&dir)?.permissions().mode();
    fs::set_permissions(&dir, fs::Permissions::from_mode(mode & 0o750))
}

/// The directory of one pod.
pub fn pod_directory(data_dir: &Path, uid: &str) -> PathBuf {
    pods_directory(data_dir).join(uid)
}

/// The directory of a volume. `kind` is the kubelet's name of the plug-in, such as `empty-dir`.
pub fn volume_directory(data_dir: &Path, uid: &str, kind: &str, name: &str) -> PathBuf {
    pod_directory(data_dir, uid).join(VOLUMES).join(format!("kubernetes.io~{kind}")).join(name)
}

/// The node's directory for all volumes of a kind.
fn plugin_directory(data_dir: &Path, kind: &str) -> PathBuf {
    data_dir.join(PLUGINS).join("kubernetes.io").join(kind)
}

/// The names in a directory. A missing directory has none.
pub fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(dir) {
        Ok(entries) => entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_root_and_its_group_can_read_the_directory_of_pods() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = pods_directory(temporary.path());
        let mode = || fs::metadata(&dir).unwrap().permissions().mode() & 0o777;
        for (before, after) in [(0o755, 0o750), (0o700, 0o700)] {
            fs::create_dir_all(&dir).unwrap();
            fs::set_permissions(&dir, fs::Permissions::from_mode(before)).unwrap();
            make_pods_directory(temporary.path()).unwrap();
            assert_eq!(mode(), after);
        }
    }
}
