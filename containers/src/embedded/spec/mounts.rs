//! The mounts of a container.

use std::path::Path;

use nix::mount::MsFlags;
use serde_json::{Value, json};

use super::inputs::{HostInfo, SandboxFiles};
use crate::{
    embedded::state::ContainerRecord,
    runtime::{Mount, MountPropagation},
};

/// Every container may use these, so they work as volumes also where other devices must not.
const HARMLESS_DEVICES: [&str; 5] = ["/dev/full", "/dev/null", "/dev/random", "/dev/urandom", "/dev/zero"];

/// The mounts in the order in which they are made.
pub(super) fn mounts(container: &ContainerRecord, files: &SandboxFiles, host: &HostInfo) -> Vec<Value> {
    let privileged = container.config.security.privileged;
    let access = if privileged { "rw" } else { "ro" };
    let mut mounts = vec![
        mount("/proc", "proc", &["nosuid", "noexec", "nodev"]),
        mount("/dev", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        mount("/dev/pts", "devpts", &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]),
        mount("/dev/mqueue", "mqueue", &["nosuid", "noexec", "nodev"]),
        mount("/sys", "sysfs", &["nosuid", "noexec", "nodev", access]),
        mount("/sys/fs/cgroup", "cgroup", &["nosuid", "noexec", "nodev", "relatime", access]),
        bind("/dev/shm", &files.shared_memory, &["rbind", "rprivate", "rw"]),
    ];
    let mut requested = container.config.mounts.clone();
    let read_only = container.config.security.read_only_root_filesystem;
    for (file, path) in [(&files.resolv_conf, "/etc/resolv.conf"), (&files.hostname, "/etc/hostname")] {
        if let Some(host_path) = file.clone()
            && !requested.iter().any(|mount| mount.container_path == Path::new(path))
        {
            requested.push(Mount { host_path, container_path: path.into(), read_only, ..Mount::default() });
        }
    }
    requested.sort_by_key(|mount| mount.container_path.components().count());
    mounts.retain(|default| !default["destination"].as_str().is_some_and(|path| is_replaced(&requested, Path::new(path))));
    for mount in requested {
        let propagation = match mount.propagation {
            MountPropagation::Private => "rprivate",
            MountPropagation::HostToContainer => "rslave",
            MountPropagation::Bidirectional => "rshared",
        };
        let access = if mount.read_only { "ro" } else { "rw" };
        let mut options = vec!["rbind", propagation, access];
        if !host.filters_devices && !privileged && !HARMLESS_DEVICES.iter().any(|device| mount.host_path == Path::new(device)) {
            options.push("nodev");
        }
        mounts.push(bind(&mount.container_path.to_string_lossy(), &mount.host_path, &options));
    }
    mounts
}

/// Whether the pod mounts something of its own where a default mount would be.
fn is_replaced(requested: &[Mount], path: &Path) -> bool {
    requested.iter().any(|mount| covers(path, &mount.container_path))
}

fn mount(destination: &str, kind: &str, options: &[&str]) -> Value {
    json!({ "destination": destination, "type": kind, "source": kind, "options": options })
}

fn covers(path: &Path, own: &Path) -> bool {
    own == path || (own == Path::new("/dev") && path.starts_with(own))
}

fn bind(destination: &str, source: &Path, options: &[&str]) -> Value {
    json!({ "destination": destination, "type": "bind", "source": source, "options": options })
}

/// The mount flags of the container's root. Where the kernel filters no devices, those in the image must not work.
pub fn root_flags(privileged: bool, filters_devices: bool) -> MsFlags {
    if filters_devices || privileged { MsFlags::empty() } else { MsFlags::MS_NODEV }
}
