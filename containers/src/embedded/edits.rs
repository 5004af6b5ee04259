//! What a container's devices add to its configuration. The agent resolves and stores this, and the shim applies it.

use std::{
    fs::{self, Metadata},
    io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use nix::sys::stat::{major, minor};
use serde::{Deserialize, Serialize};

use super::os_error::describe;
use crate::runtime::HostDevice;

/// The only hook that the shim runs itself. The others need a handler.
pub const CREATE_CONTAINER: &str = "createContainer";

/// Of two variables, nodes or mounts with the same name or path, the later one counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeviceEdits {
    /// `NAME=value`.
    pub environment: Vec<String>,
    pub nodes: Vec<DeviceNode>,
    pub mounts: Vec<DeviceMount>,
    /// Each with its name in the runtime specification, such as [`CREATE_CONTAINER`].
    pub hooks: Vec<(String, Hook)>,
    pub groups: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceNode {
    pub path: PathBuf,
    /// `b` or `c`.
    pub kind: char,
    pub major: u64,
    pub minor: u64,
    pub mode: u32,
    /// `None` for the container's user.
    pub user: Option<u32>,
    pub group: Option<u32>,
    /// As the devices cgroup spells them. Empty if the container may not use the node.
    pub permissions: String,
}

/// A mount of the runtime specification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceMount {
    pub destination: PathBuf,
    /// `bind` or `tmpfs`.
    #[serde(rename = "type")]
    pub kind: String,
    pub source: PathBuf,
    pub options: Vec<String>,
}

/// A hook of the runtime specification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    pub path: PathBuf,
    /// The first one is the program's name.
    pub args: Vec<String>,
    pub env: Vec<String>,
    /// In seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u32>,
}

/// Why the device of a plug-in cannot be added to a container.
#[derive(Debug, thiserror::Error)]
#[error("cannot add the device {}: {problem}", .path.display())]
pub struct HostDeviceError {
    path: PathBuf,
    problem: DeviceProblem,
}

/// What is wrong with a device node of the machine, or with the access that is requested to it.
#[derive(Debug, thiserror::Error)]
pub enum DeviceProblem {
    #[error(transparent)]
    Permissions(#[from] InvalidPermissions),
    #[error("{}", describe(.0))]
    Stat(io::Error),
    #[error("not a device node")]
    NotADevice,
}

#[derive(Debug, thiserror::Error)]
#[error("invalid permissions {text:?}")]
pub struct InvalidPermissions {
    text: String,
}

impl DeviceEdits {
    pub fn is_empty(&self) -> bool {
        *self == DeviceEdits::default()
    }

    /// Adds a device of a plug-in. As in containerd, a directory stands for the devices in it.
    pub fn add_host_device(&mut self, device: &HostDevice) -> Result<(), HostDeviceError> {
        self.add_nodes_of(device).map_err(|problem| HostDeviceError { path: device.host_path.clone(), problem })
    }

    fn add_nodes_of(&mut self, device: &HostDevice) -> Result<(), DeviceProblem> {
        let permissions = parse_permissions(&device.permissions)?;
        let path = if device.container_path.as_os_str().is_empty() { &device.host_path } else { &device.container_path };
        let metadata = fs::metadata(&device.host_path).map_err(DeviceProblem::Stat)?;
        let mut nodes = Vec::from_iter(DeviceNode::like(&metadata, path));
        if metadata.is_dir() {
            nodes = nodes_below(&device.host_path, path);
        }
        if nodes.is_empty() {
            return Err(DeviceProblem::NotADevice);
        }
        self.nodes.extend(nodes.into_iter().map(|node| DeviceNode { permissions: permissions.clone(), ..node }));
        Ok(())
    }
}

impl DeviceNode {
    /// A copy of a node of the machine, at `path` in the container. `None` if the file is not a device.
    pub fn like(original: &Metadata, path: &Path) -> Option<DeviceNode> {
        let kind = match original.file_type() {
            kind if kind.is_char_device() => 'c',
            kind if kind.is_block_device() => 'b',
            _ => return None,
        };
        Some(DeviceNode {
            path: Path::new("/").join(path),
            kind,
            major: major(original.rdev()),
            minor: minor(original.rdev()),
            mode: original.mode() & 0o7777,
            user: Some(original.uid()),
            group: Some(original.gid()),
            permissions: "rwm".to_owned(),
        })
    }
}

/// Copies of the devices in a directory and its subdirectories, with their paths below `destination`. Does not follow links.
fn nodes_below(dir: &Path, destination: &Path) -> Vec<DeviceNode> {
    let mut nodes = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let Ok(metadata) = entry.metadata() else { continue };
        let path = destination.join(entry.file_name());
        if metadata.is_dir() {
            nodes.extend(nodes_below(&entry.path(), &path));
        }
        nodes.extend(DeviceNode::like(&metadata, &path));
    }
    nodes
}

/// Empty text stands for all permissions.
pub fn parse_permissions(text: &str) -> Result<String, InvalidPermissions> {
    match text {
        "" => Ok("rwm".to_owned()),
        "none" => Ok(String::new()),
        _ if text.chars().all(|letter| "rwm".contains(letter)) => {
            Ok("rwm".chars().filter(|letter| text.contains(*letter)).collect())
        }
        _ => Err(InvalidPermissions { text: text.to_owned() }),
    }
}
