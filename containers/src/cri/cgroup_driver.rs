//! Whether the container runtime manages cgroups itself or through systemd. The two need different names for a pod's parent
//! cgroup.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::owner::Owner;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CgroupDriver {
    Cgroupfs,
    Systemd,
}

impl CgroupDriver {
    /// Reads the driver from the verbose status of a runtime without a call for it (containerd before 2.0). The status has the
    /// runtime's configuration in `config`, as JSON.
    pub fn from_status(info: &HashMap<String, String>) -> CgroupDriver {
        let config: Value = info.get("config").and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let containerd = &config["containerd"];
        let runtime = containerd["defaultRuntimeName"].as_str().unwrap_or("runc");
        match containerd["runtimes"][runtime]["options"]["SystemdCgroup"].as_bool() {
            Some(true) => CgroupDriver::Systemd,
            Some(false) | None => CgroupDriver::Cgroupfs,
        }
    }

    /// The cgroup of all pods of a node, unless it is a slice of systemd.
    pub fn root(self, owner: &Owner) -> Option<PathBuf> {
        (self == CgroupDriver::Cgroupfs).then(|| Path::new("/trireme").join(&owner.cluster).join(&owner.node))
    }

    /// The parent of a pod's cgroups. With systemd it is a slice below `kubepods.slice`. A slice's name starts with the names of
    /// the slices above it and has no dashes in its parts (`pkg/kubelet/cm/cgroup_manager_linux.go: ToSystemd`).
    pub fn parent(self, parent: &str) -> String {
        let relative = parent.trim_start_matches('/');
        if self == CgroupDriver::Cgroupfs {
            return format!("/{relative}");
        }
        let mut name = "kubepods".to_owned();
        let mut path = "/kubepods.slice".to_owned();
        for part in Path::new(relative).components() {
            name = format!("{name}-{}", part.as_os_str().to_string_lossy().replace('-', "_"));
            path = format!("{path}/{name}.slice");
        }
        path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slice_names_start_with_their_parents_names() {
        for (driver, parent, expected) in [
            (CgroupDriver::Cgroupfs, "burstable/pod1-2", "/burstable/pod1-2"),
            (CgroupDriver::Cgroupfs, "/test/pod1", "/test/pod1"),
            (CgroupDriver::Systemd, "pod1-2", "/kubepods.slice/kubepods-pod1_2.slice"),
            (
                CgroupDriver::Systemd,
                "burstable/pod1-2",
                "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod1_2.slice",
            ),
        ] {
            assert_eq!(driver.parent(parent), expected);
        }
    }

    #[test]
    fn the_driver_is_read_from_containerds_configuration() {
        let of = |text: &str| CgroupDriver::from_status(&[("config".to_owned(), text.to_owned())].into());
        let systemd = r#"{"containerd":{"defaultRuntimeName":"r","runtimes":{"r":{"options":{"SystemdCgroup":true}}}}}"#;
        assert_eq!(of(systemd), CgroupDriver::Systemd);
        assert_eq!(of(&systemd.replace("true", "false")), CgroupDriver::Cgroupfs);
        assert_eq!(of("no JSON"), CgroupDriver::Cgroupfs);
        assert_eq!(CgroupDriver::from_status(&HashMap::new()), CgroupDriver::Cgroupfs);
    }
}
