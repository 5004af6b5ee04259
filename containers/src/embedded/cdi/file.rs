//! A CDI spec as a driver writes it, and the rules that make it valid (`SPEC.md` of the Container Device Interface).

use std::{collections::HashSet, io, path::PathBuf};

use serde::{Deserialize, de::IgnoredAny};
use trireme_text::yaml;

use super::names;
use crate::embedded::edits::{CREATE_CONTAINER, InvalidPermissions, parse_permissions};

/// The file of a machine with eight partitioned GPUs has about a fortieth of this.
pub const MAX_FILE_BYTES: u64 = 4 << 20;
const VERSIONS: [&str; 8] = ["0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "1.0.0", "1.1.0"];
const HOOK_NAMES: [&str; 6] = ["prestart", "createRuntime", CREATE_CONTAINER, "startContainer", "poststart", "poststop"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Spec {
    cdi_version: String,
    /// `vendor/class`.
    pub kind: String,
    /// Notes of the driver. They have no effect on containers.
    #[serde(default, rename = "annotations")]
    _annotations: IgnoredAny,
    pub devices: Vec<Device>,
    /// For each container that has any of the devices.
    #[serde(default)]
    pub container_edits: Edits,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Device {
    pub name: String,
    #[serde(default, rename = "annotations")]
    _annotations: IgnoredAny,
    #[serde(default)]
    pub container_edits: Edits,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Edits {
    pub env: Vec<String>,
    pub device_nodes: Vec<Node>,
    pub mounts: Vec<Mount>,
    pub hooks: Vec<Hook>,
    pub additional_gids: Vec<u32>,
    pub intel_rdt: Option<IgnoredAny>,
    pub net_devices: Vec<IgnoredAny>,
}

/// What is empty or 0 comes from the machine's node.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Node {
    pub path: String,
    pub host_path: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub major: u32,
    pub minor: u32,
    pub file_mode: Option<u32>,
    pub permissions: String,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Mount {
    pub host_path: String,
    pub container_path: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub options: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Hook {
    pub hook_name: String,
    pub path: PathBuf,
    pub args: Vec<String>,
    pub env: Vec<String>,
    pub timeout: Option<u32>,
}

/// Why a file is not usable as a spec.
#[derive(Debug, thiserror::Error)]
pub enum SpecError {
    #[error(transparent)]
    Read(io::Error),
    #[error("it is larger than {} MiB", MAX_FILE_BYTES >> 20)]
    TooLarge,
    #[error(transparent)]
    Syntax(#[from] yaml::Error),
    #[error("cdiVersion {version:?} is not one of {}", VERSIONS.join(", "))]
    UnsupportedVersion { version: String },
    #[error("kind {kind:?} does not have the form vendor.com/class")]
    InvalidKind { kind: String },
    #[error("invalid device name {name:?}")]
    InvalidDeviceName { name: String },
    #[error("two devices have the name {name:?}")]
    DuplicateDevice { name: String },
    /// An edit that all devices of the spec share is invalid.
    #[error(transparent)]
    CommonEdit(InvalidEdit),
    #[error("device {device:?}: {cause}")]
    DeviceEdit { device: String, cause: InvalidEdit },
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidEdit {
    #[error("invalid environment variable {variable:?}")]
    Variable { variable: String },
    #[error("a device node has no path")]
    NodeWithoutPath,
    #[error("the device node {path:?} has the invalid type {kind:?}")]
    NodeType { path: String, kind: String },
    #[error(transparent)]
    Permissions(#[from] InvalidPermissions),
    #[error("a mount needs hostPath and containerPath")]
    MountWithoutPath,
    #[error("invalid hook name {name:?}")]
    HookName { name: String },
    #[error("the path {path:?} of a hook is not absolute")]
    RelativeHookPath { path: PathBuf },
}

impl Spec {
    /// Reads YAML or JSON.
    pub fn parse(text: &str) -> Result<Spec, SpecError> {
        let spec: Spec = yaml::from_str(text)?;
        if !VERSIONS.contains(&spec.cdi_version.trim_start_matches('v')) {
            return Err(SpecError::UnsupportedVersion { version: spec.cdi_version });
        }
        if !names::is_kind(&spec.kind) {
            return Err(SpecError::InvalidKind { kind: spec.kind });
        }
        spec.container_edits.validate().map_err(SpecError::CommonEdit)?;
        let mut seen = HashSet::new();
        for device in &spec.devices {
            if !names::is_device(&device.name) {
                return Err(SpecError::InvalidDeviceName { name: device.name.clone() });
            }
            if !seen.insert(device.name.clone()) {
                return Err(SpecError::DuplicateDevice { name: device.name.clone() });
            }
            device.container_edits.validate().map_err(|cause| SpecError::DeviceEdit { device: device.name.clone(), cause })?;
        }
        Ok(spec)
    }
}

impl Edits {
    fn validate(&self) -> Result<(), InvalidEdit> {
        let mut variables = self.env.iter().chain(self.hooks.iter().flat_map(|hook| &hook.env));
        if let Some(variable) = variables.find(|variable| variable.find('=').is_none_or(|position| position == 0)) {
            return Err(InvalidEdit::Variable { variable: variable.clone() });
        }
        for node in &self.device_nodes {
            if node.path.is_empty() {
                return Err(InvalidEdit::NodeWithoutPath);
            }
            if !["", "b", "c", "u", "p"].contains(&node.kind.as_str()) {
                return Err(InvalidEdit::NodeType { path: node.path.clone(), kind: node.kind.clone() });
            }
            parse_permissions(&node.permissions)?;
        }
        if self.mounts.iter().any(|mount| mount.host_path.is_empty() || mount.container_path.is_empty()) {
            return Err(InvalidEdit::MountWithoutPath);
        }
        for hook in &self.hooks {
            if !HOOK_NAMES.contains(&hook.hook_name.as_str()) {
                return Err(InvalidEdit::HookName { name: hook.hook_name.clone() });
            }
            if !hook.path.is_absolute() {
                return Err(InvalidEdit::RelativeHookPath { path: hook.path.clone() });
            }
        }
        Ok(())
    }
}
