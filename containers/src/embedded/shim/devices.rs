//! The devices of the machine that a container gets: the block devices of its volumes, and all if it is privileged.

use std::{
    fs,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
};

use nix::sys::stat::{major, minor};

use crate::{
    embedded::{edits::DeviceNode, failure::LaunchError, spec::Device},
    runtime::BlockDevice,
};

/// The node of a volume. It belongs to the container's user.
pub fn of_volume(device: &BlockDevice) -> Result<DeviceNode, LaunchError> {
    let found = fs::metadata(&device.host_path).ok().and_then(|found| DeviceNode::like(&found, &device.container_path));
    let found = found.filter(|node| node.kind == 'b');
    let found = found.ok_or_else(|| LaunchError::NotABlockDevice { path: device.host_path.clone() })?;
    Ok(DeviceNode { mode: 0o660, user: None, group: None, permissions: device.permissions().to_owned(), ..found })
}

/// The machine's device nodes, without those that each container gets anyway.
pub fn of_machine(dir: &Path) -> Vec<Device> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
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
