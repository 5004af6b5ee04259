//! The files of the embedded runtime. A restarted agent reads from them what runs.
//!
//! ```text
//! sandboxes/<id>/sandbox.json                     SandboxRecord, by the agent
//! sandboxes/<id>/shim.sock, shim.json, shim.log   the shim's socket, ShimRecord, its error output
//! sandboxes/<id>/containers/<id>/container.json   ContainerRecord, by the agent
//! sandboxes/<id>/containers/<id>/status.json      RunRecord, by the shim
//! sandboxes/<id>/containers/<id>/seccomp.json     the container's seccomp profile, if it is a file of the node
//! sandboxes/<id>/containers/<id>/config.json      its OCI configuration, by the shim
//! sandboxes/<id>/handler/                         the state of the pod's OCI runtime, if it has one
//! handlers/<name>                                 programs that the administrator has made handlers of RuntimeClasses
//! cdi/                                            CDI specs that only this node sees
//! ```

use std::{
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
};

use jiff::Timestamp;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::edits::DeviceEdits;
use crate::{
    files::write_atomically,
    image::ProcessDefaults,
    runtime::{ContainerConfig, ContainerUser, PodIdentity, SandboxConfig},
};

/// A sandbox, as the agent created it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SandboxRecord {
    pub id: String,
    pub config: SandboxConfig,
    pub created_at: Timestamp,
    /// The parent cgroup of the containers, absolute in each hierarchy. Its parent is the pod's.
    pub cgroup: PathBuf,
    /// Outside the pod's, so that the shim uses nothing of the pod's limits. `None` for a sandbox of Trireme 0.3 or earlier,
    /// whose shim is below `cgroup`.
    #[serde(default)]
    pub shim_cgroup: Option<PathBuf>,
    /// Empty until the network is set up. Always empty for pods on the node's network.
    pub addresses: Vec<IpAddr>,
    /// False until the sandbox is ready. An agent that starts removes incomplete sandboxes.
    pub complete: bool,
    /// Set when the agent has stopped the sandbox.
    pub stopped: bool,
    /// The OCI runtime that starts the containers. `None` if the shim does.
    #[serde(default)]
    pub handler_program: Option<PathBuf>,
}

impl SandboxRecord {
    /// The cgroups that together have all processes of the sandbox. The shim's comes first, since the shim starts the others.
    pub fn cgroups(&self) -> impl Iterator<Item = &PathBuf> {
        self.shim_cgroup.iter().chain([&self.cgroup])
    }
}

/// The processes of a sandbox, written by its shim.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShimRecord {
    pub process: i32,
    /// A process in the process namespace, if containers share one.
    pub pause: Option<i32>,
    /// The path of the user namespace, if the pod has one.
    #[serde(default)]
    pub user_namespace: Option<PathBuf>,
    /// False for the shim of an earlier version, which would ignore [`ContainerRecord::device_edits`].
    #[serde(default)]
    pub applies_device_edits: bool,
}

/// A container, as the agent created it: all that the shim needs to start it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ContainerRecord {
    pub id: String,
    pub sandbox_id: String,
    pub pod: PodIdentity,
    pub config: ContainerConfig,
    pub image_id: String,
    pub image_reference: String,
    pub defaults: ProcessDefaults,
    /// The directory of `layers`.
    #[serde(rename = "layers_folder")]
    pub layers_dir: PathBuf,
    /// The names of the layers' directories, the topmost first, as overlayfs expects them.
    pub layers: Vec<String>,
    pub cgroup: PathBuf,
    pub log_path: PathBuf,
    pub created_at: Timestamp,
    #[serde(default)]
    pub app_armor_profile: Option<String>,
    /// From `config.host_devices` and the CDI devices, as the machine had them when the container was created.
    #[serde(default)]
    pub device_edits: DeviceEdits,
}

/// One run of a container. The shim writes it when the container has started, and again when it has exited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRecord {
    pub started_at: Option<Timestamp>,
    pub process: Option<i32>,
    pub finished_at: Option<Timestamp>,
    pub exit_code: i32,
    pub signal: i32,
    pub reason: String,
    pub message: String,
    #[serde(default)]
    pub user: Option<ContainerUser>,
}

/// The paths of a sandbox.
#[derive(Clone, Debug)]
pub struct SandboxDir(pub PathBuf);

impl SandboxDir {
    pub fn record(&self) -> PathBuf {
        self.0.join("sandbox.json")
    }

    pub fn shim_record(&self) -> PathBuf {
        self.0.join("shim.json")
    }

    pub fn socket(&self) -> PathBuf {
        self.0.join("shim.sock")
    }

    pub fn containers(&self) -> PathBuf {
        self.0.join("containers")
    }

    pub fn container(&self, id: &str) -> ContainerDir {
        ContainerDir(self.containers().join(id))
    }

    pub fn handler_state(&self) -> PathBuf {
        self.0.join("handler")
    }

    pub fn shared_memory(&self) -> PathBuf {
        self.0.join("shm")
    }

    pub fn resolv_conf(&self) -> PathBuf {
        self.0.join("resolv.conf")
    }

    pub fn hostname(&self) -> PathBuf {
        self.0.join("hostname")
    }
}

/// The paths of a container. The directory is its OCI bundle.
#[derive(Clone, Debug)]
pub struct ContainerDir(pub PathBuf);

impl ContainerDir {
    pub fn record(&self) -> PathBuf {
        self.0.join("container.json")
    }

    pub fn run_record(&self) -> PathBuf {
        self.0.join("status.json")
    }

    /// A copy of the node's seccomp profile, made when the container was created.
    pub fn seccomp(&self) -> PathBuf {
        self.0.join("seccomp.json")
    }

    pub fn configuration(&self) -> PathBuf {
        self.0.join("config.json")
    }

    pub fn writable_layer(&self) -> PathBuf {
        self.0.join("upper")
    }

    pub fn root(&self) -> PathBuf {
        self.0.join("rootfs")
    }
}

/// Replaces a record atomically.
pub fn save<T: Serialize>(path: &Path, record: &T) -> io::Result<()> {
    write_atomically(path, &serde_json::to_vec(record)?)
}

/// Reads a record. Returns `None` if the file does not exist.
pub fn load<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixtures are the files of a pod that the released binary has started.
    #[test]
    fn the_records_of_format_1_are_read() {
        let dir = SandboxDir(std::env::current_dir().unwrap().join("tests/format-1"));
        let sandbox: SandboxRecord = load(&dir.record()).unwrap().unwrap();
        assert!(sandbox.complete && sandbox.handler_program.is_none() && sandbox.config.user_namespace.is_none());
        assert!(load::<ShimRecord>(&dir.shim_record()).unwrap().unwrap().user_namespace.is_none());
        let container = ContainerDir(dir.0);
        let record: ContainerRecord = load(&container.record()).unwrap().unwrap();
        assert_eq!((record.config.name.as_str(), record.config.mounts.len()), ("web", 3));
        assert!(load::<RunRecord>(&container.run_record()).unwrap().unwrap().started_at.is_some());
    }
}
