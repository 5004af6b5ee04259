//! The containers' logs on disk, in the CRI's format: `<data>/logs/pods/<namespace>_<name>_<uid>/<container>/<attempt>.log`.

pub mod dirs;
pub mod line;
pub mod options;
pub mod reader;
pub mod rotation;

use std::path::{Path, PathBuf};

use trireme_containers::runtime::PodIdentity;

/// The directory of the logs of all pods.
pub fn root(data_dir: &Path) -> PathBuf {
    data_dir.join("logs").join("pods")
}

/// The directory of one pod's logs.
pub fn pod_directory(data_dir: &Path, pod: &PodIdentity) -> PathBuf {
    root(data_dir).join(dirs::dir_name(pod))
}
