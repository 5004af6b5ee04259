//! Gives a container the block devices of its volumes.

use std::{
    fs,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Component,
};

use nix::sys::stat::{major, minor};
use serde_json::{Value, json};

use crate::{embedded::spec::HostInfo, runtime::BlockDevice};

/// Adds a device node and the permission to use it to the container's configuration.
pub fn add(configuration: &mut Value, device: &BlockDevice, host: &HostInfo) -> Result<(), String> {
    let path = &device.container_path;
    let found = fs::metadata(&device.host_path).ok().filter(|found| found.file_type().is_block_device());
    let found = found.ok_or_else(|| format!("{} is not a block device", device.host_path.display()))?;
    // Elsewhere, the links of the image would decide where root creates the node.
    if path.parent().is_none_or(|folder| folder != "/dev") || path.components().any(|part| part == Component::ParentDir) {
        return Err(format!("devicePath {} must be directly in /dev", path.display()));
    }
    if device.read_only && host.unified_cgroups {
        return Err("the embedded runtime cannot make a block device read-only with cgroup v2".to_owned());
    }
    let (major, minor) = (major(found.rdev()), minor(found.rdev()));
    let user = &configuration["process"]["user"];
    let node = json!({ "path": path, "type": "b", "major": major, "minor": minor, "fileMode": 0o660, "uid": user["uid"], "gid": user["gid"] });
    let linux = &mut configuration["linux"];
    let others = linux["devices"].as_array().into_iter().flatten().filter(|other| other["path"] != node["path"]);
    linux["devices"] = others.chain([&node]).cloned().collect();
    if let Some(rules) = linux["resources"]["devices"].as_array_mut() {
        rules.push(json!({ "allow": true, "type": "b", "major": major, "minor": minor, "access": device.permissions() }));
    }
    Ok(())
}
