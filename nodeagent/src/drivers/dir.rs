//! The agent's data directory has the layout of `/var/lib/kubelet`, and takes its place for pods. So the manifests of drivers
//! work unchanged, also where several nodes share a machine.

use std::path::{Path, PathBuf};

const KUBELET: &str = "/var/lib/kubelet";

/// The sockets and mounts of drivers.
pub const PLUGINS: &str = "plugins";
/// The sockets on which drivers introduce themselves.
pub const REGISTRY: &str = "plugins_registry";
pub const DEVICE_PLUGINS: &str = "device-plugins";
pub const POD_RESOURCES: &str = "pod-resources";
/// The agent's own socket in the last two.
pub const AGENT_SOCKET: &str = "kubelet.sock";

/// The path on the machine for a path that a manifest or a driver names.
pub fn host_path(data_dir: &Path, path: &Path) -> PathBuf {
    match path.strip_prefix(KUBELET) {
        Ok(rest) if !path.starts_with(data_dir) => data_dir.components().chain(rest.components()).collect(),
        _ => path.to_owned(),
    }
}

/// The reverse of [`host_path`]: where a pod that mounts the kubelet's directory finds a path of the machine.
pub fn path_in_pods(data_dir: &Path, path: &Path) -> PathBuf {
    path.strip_prefix(data_dir).map_or_else(|_| path.to_owned(), |rest| Path::new(KUBELET).join(rest))
}

/// Where a driver sees the data directory: in a pod at the kubelet's place, in a process of the machine where it really is.
#[derive(Clone, Debug)]
pub struct DriverView {
    data_dir: PathBuf,
    is_in_pod: bool,
}

impl DriverView {
    /// The path that a driver gives for its own socket shows what it sees.
    pub fn new(data_dir: &Path, endpoint: &Path) -> Self {
        Self { data_dir: data_dir.to_owned(), is_in_pod: host_path(data_dir, endpoint) != endpoint }
    }

    /// What the driver calls a path of the machine.
    pub fn name_of(&self, path: &Path) -> String {
        let seen = if self.is_in_pod { path_in_pods(&self.data_dir, path) } else { path.to_owned() };
        seen.to_string_lossy().into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directory_of_the_kubelet_is_replaced() {
        for (data_dir, named, expected) in [
            ("/data", "/var/lib/kubelet", "/data"),
            ("/data", "/var/lib/kubelet/", "/data"),
            ("/data", "/var/lib//kubelet/plugins/a.sock", "/data/plugins/a.sock"),
            ("/data", "/var/lib/kubelet-old", "/var/lib/kubelet-old"),
            ("/data", "/var/lib", "/var/lib"),
            ("/var/lib/kubelet/pods", "/var/lib/kubelet/pods/plugins", "/var/lib/kubelet/pods/plugins"),
        ] {
            assert_eq!(host_path(Path::new(data_dir), Path::new(named)).to_str(), Some(expected), "{named}");
        }
    }

    #[test]
    fn a_driver_gets_paths_as_it_sees_them() {
        let target = |endpoint| DriverView::new(Path::new("/data"), Path::new(endpoint)).name_of(Path::new("/data/pods/a"));
        assert_eq!(target("/var/lib/kubelet/plugins/csi.sock"), "/var/lib/kubelet/pods/a");
        assert_eq!(target("/data/plugins/csi.sock"), "/data/pods/a");
    }
}
