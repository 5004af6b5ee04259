//! Turns the edits of a CDI spec into those that the shim applies. Refuses what the shim cannot apply.

use std::{fs, io, path::Path};

use super::file::{Edits, Mount, Node};
use crate::embedded::{
    edits::{DeviceEdits, DeviceMount, DeviceNode, DeviceProblem, Hook, InvalidPermissions, parse_permissions},
    os_error::describe,
};

/// The options of a bind mount that have an effect, or name a default.
const BIND_OPTIONS: [&str; 12] =
    ["bind", "rbind", "ro", "rro", "rw", "nosuid", "nodev", "noexec", "relatime", "rprivate", "rslave", "rshared"];
/// As in runc, for a node that the machine does not have.
const DEFAULT_NODE_MODE: u32 = 0o666;

/// Why a valid edit cannot be applied on this node.
#[derive(Debug, thiserror::Error)]
pub enum EditError {
    #[error("the embedded runtime does not support {feature}; run the pod on a node with runtime: cri")]
    Unsupported { feature: String },
    #[error("failed to stat CDI host device {path:?}: {problem}")]
    HostDevice { path: String, problem: DeviceProblem },
    #[error("the CDI host device {path:?} has the type {found}, not {expected}")]
    DeviceType { path: String, found: char, expected: char },
    #[error(transparent)]
    Permissions(#[from] InvalidPermissions),
    #[error("cannot mount {path:?}: {}", describe(.cause))]
    MountSource { path: String, cause: io::Error },
}

pub fn add(edits: &mut DeviceEdits, wanted: &Edits) -> Result<(), EditError> {
    if wanted.intel_rdt.is_some() {
        return Err(unsupported("intelRdt"));
    }
    if !wanted.net_devices.is_empty() {
        return Err(unsupported("netDevices"));
    }
    edits.environment.extend(wanted.env.iter().cloned());
    // The specification ignores the group of root.
    edits.groups.extend(wanted.additional_gids.iter().filter(|group| **group != 0));
    for node in &wanted.device_nodes {
        edits.nodes.push(device_node(node)?);
    }
    for mount in &wanted.mounts {
        edits.mounts.push(device_mount(mount)?);
    }
    for hook in &wanted.hooks {
        let program = Hook { path: hook.path.clone(), args: hook.args.clone(), env: hook.env.clone(), timeout: hook.timeout };
        edits.hooks.push((hook.hook_name.clone(), program));
    }
    Ok(())
}

fn unsupported(feature: &str) -> EditError {
    EditError::Unsupported { feature: feature.to_owned() }
}

fn device_node(wanted: &Node) -> Result<DeviceNode, EditError> {
    let host_path = if wanted.host_path.is_empty() { &wanted.path } else { &wanted.host_path };
    let path = Path::new("/").join(&wanted.path);
    let kind = match wanted.kind.as_str() {
        "" => None,
        "b" => Some('b'),
        "c" | "u" => Some('c'),
        _ => return Err(unsupported("device nodes of the type p")),
    };
    let on_machine = fs::metadata(host_path)
        .map_err(DeviceProblem::Stat)
        .and_then(|found| DeviceNode::like(&found, &path).ok_or(DeviceProblem::NotADevice));
    let mode = wanted.file_mode.or(on_machine.as_ref().ok().map(|node| node.mode)).unwrap_or(DEFAULT_NODE_MODE);
    let given = (u64::from(wanted.major), u64::from(wanted.minor));
    let (kind, (major, minor)) = match (kind, on_machine) {
        (Some(kind), _) if wanted.major != 0 => (kind, given),
        (_, Err(problem)) => return Err(EditError::HostDevice { path: host_path.clone(), problem }),
        (Some(kind), Ok(node)) if kind != node.kind => {
            return Err(EditError::DeviceType { path: host_path.clone(), found: node.kind, expected: kind });
        }
        (_, Ok(node)) if wanted.major != 0 => (node.kind, given),
        (_, Ok(node)) => (node.kind, (node.major, node.minor)),
    };
    let permissions = parse_permissions(&wanted.permissions)?;
    // Programs in Go write the type of the file into the high bits of the mode.
    Ok(DeviceNode { path, kind, major, minor, mode: mode & 0o7777, user: wanted.uid, group: wanted.gid, permissions })
}

fn device_mount(wanted: &Mount) -> Result<DeviceMount, EditError> {
    let mut options: Vec<String> = wanted.options.iter().map(|option| with_recursive_propagation(option)).collect();
    let has_bind_option = options.iter().any(|option| option == "bind" || option == "rbind");
    let kind = match wanted.kind.as_str() {
        _ if has_bind_option => "bind",
        "" | "bind" => "bind",
        "tmpfs" => "tmpfs",
        other => return Err(unsupported(&format!("mounts of the type {other}"))),
    };
    if kind == "bind" {
        if let Some(option) = options.iter().find(|option| !BIND_OPTIONS.contains(&option.as_str())) {
            return Err(unsupported(&format!("the mount option {option}")));
        }
        fs::metadata(&wanted.host_path).map_err(|cause| EditError::MountSource { path: wanted.host_path.clone(), cause })?;
        if !has_bind_option {
            options.push("bind".to_owned());
        }
    }
    let destination = Path::new("/").join(&wanted.container_path);
    Ok(DeviceMount { destination, kind: kind.to_owned(), source: wanted.host_path.clone().into(), options })
}

fn with_recursive_propagation(option: &str) -> String {
    match option {
        "private" | "slave" | "shared" => format!("r{option}"),
        _ => option.to_owned(),
    }
}
