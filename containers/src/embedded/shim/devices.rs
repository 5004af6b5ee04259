//! The devices of the machine that a container gets: the block devices of its volumes, and all if it is privileged.

use std::{
    fs,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
};

use nix::sys::stat::{major, minor};
use serde_json::{Value, json};

use crate::{
    embedded::spec::{Device, HostInfo},
    runtime::BlockDevice,
};

/// Adds a device node and the permission to use it to the container's configuration.
pub fn add_block_device(configuration: &mut Value, device: &BlockDevice, host: &HostInfo) -> Result<(), String> {
    let path = Path::new("/").join(&device.container_path);
    let found = fs::metadata(&device.host_path).ok().filter(|found| found.file_type().is_block_device());
    let found = found.ok_or_else(|| format!("{} is not a block device", device.host_path.display()))?;
    if !host.filters_devices && (device.read_only || !path.starts_with("/dev")) {
        return Err(
            "this kernel filters no devices (CONFIG_CGROUP_BPF), so a block device must be writable and in /dev".to_owned()
        );
    }
    let major = major(found.rdev());
    let minor = minor(found.rdev());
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

/// The machine's device nodes, without those that each container gets anyway.
pub fn of_machine(folder: &Path) -> Vec<Device> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = entry.file_name();
        let Ok(metadata) = entry.metadata() else { continue };
        if metadata.is_dir() && !["pts", "shm", "fd", "mqueue", ".lxc", ".udev"].iter().any(|own| name == *own) {
            found.extend(of_machine(&path));
            continue;
        }
        let kind = metadata.file_type();
        let letter = match (kind.is_char_device(), kind.is_block_device()) {
            (true, _) => 'c',
            (_, true) => 'b',
            _ => continue,
        };
        if ["console", "ptmx", "tty", "null", "zero", "full", "random", "urandom"].iter().any(|own| name == *own) {
            continue;
        }
        let number = metadata.rdev();
        found.push(Device {
            path,
            kind: letter,
            major: major(number),
            minor: minor(number),
            mode: metadata.mode() & 0o7777,
            user: metadata.uid(),
            group: metadata.gid(),
        });
    }
    found
}
