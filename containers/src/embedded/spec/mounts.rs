//! The mounts of a container.

use std::path::Path;

use nix::mount::MsFlags;
use serde_json::{Value, json};

use super::inputs::{HostInfo, SandboxFiles};
use crate::{
    embedded::state::ContainerRecord,
    runtime::{Mount, MountPropagation},
};

const CGROUPS: &str = "/sys/fs/cgroup";

/// The mounts in the order in which they are made.
pub(super) fn mounts(container: &ContainerRecord, files: &SandboxFiles, host: &HostInfo) -> Result<Vec<Value>, String> {
    let privileged = container.config.security.privileged;
    let access = if privileged { "rw" } else { "ro" };
    let mut mounts = vec![
        mount("/proc", "proc", &["nosuid", "noexec", "nodev"]),
        mount("/dev", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        mount("/dev/pts", "devpts", &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]),
        mount("/dev/mqueue", "mqueue", &["nosuid", "noexec", "nodev"]),
        mount("/sys", "sysfs", &["nosuid", "noexec", "nodev", access]),
        mount(CGROUPS, "cgroup", &["nosuid", "noexec", "nodev", "relatime", access]),
        bind("/dev/shm", &files.shared_memory, &["rbind", "rprivate", "rw"]),
    ];
    if !host.unified_cgroups && !privileged {
        // On cgroup v1, libcontainer would give the container the cgroups of the whole machine.
        mounts.retain(|mount| mount["destination"] != CGROUPS);
        mounts.extend(own_cgroups(container, host));
    }
    let root_access = if container.config.security.read_only_root_filesystem { "ro" } else { "rw" };
    if let Some(file) = &files.resolv_conf {
        mounts.push(bind("/etc/resolv.conf", file, &["rbind", "rprivate", root_access]));
    }
    if let Some(file) = &files.hostname {
        mounts.push(bind("/etc/hostname", file, &["rbind", "rprivate", root_access]));
    }
    let mut requested: Vec<&Mount> = container.config.mounts.iter().collect();
    requested.sort_by_key(|mount| mount.container_path.components().count());
    for mount in requested {
        if !mount.container_path.is_absolute() {
            return Err(format!("mount path {} is not absolute", mount.container_path.display()));
        }
        mounts.retain(|known| known["destination"].as_str() != mount.container_path.to_str());
        let propagation = match mount.propagation {
            MountPropagation::Private => "rprivate",
            MountPropagation::HostToContainer => "rslave",
            MountPropagation::Bidirectional => "rshared",
        };
        let access = if mount.read_only { "ro" } else { "rw" };
        let mut options = vec!["rbind", propagation, access];
        if host.unified_cgroups && !privileged {
            // No device filter works here, so device nodes in volumes must not work.
            options.push("nodev");
        }
        mounts.push(bind(&mount.container_path.to_string_lossy(), &mount.host_path, &options));
    }
    Ok(mounts)
}

/// The container's own cgroups of v1, read-only. Java, Go and others size their heaps and thread pools by them.
fn own_cgroups(container: &ContainerRecord, host: &HostInfo) -> Vec<Value> {
    let is_covered = container.config.mounts.iter().any(|mount| Path::new(CGROUPS).starts_with(&mount.container_path));
    if is_covered || host.cgroup_controllers.is_empty() {
        return Vec::new();
    }
    let own = container.cgroup.strip_prefix("/").unwrap_or(&container.cgroup);
    let controllers = host.cgroup_controllers.iter().map(|controller| {
        let folder = format!("{CGROUPS}/{controller}");
        bind(&folder, &Path::new(&folder).join(own), &["bind", "ro", "nosuid", "noexec", "nodev"])
    });
    let folder = mount(CGROUPS, "tmpfs", &["nosuid", "noexec", "nodev", "mode=755", "size=4k"]);
    std::iter::once(folder).chain(controllers).collect()
}

fn mount(destination: &str, kind: &str, options: &[&str]) -> Value {
    json!({ "destination": destination, "type": kind, "source": kind, "options": options })
}

fn bind(destination: &str, source: &Path, options: &[&str]) -> Value {
    json!({ "destination": destination, "type": "bind", "source": source, "options": options })
}

/// The mount flags of the container's root. The runtime filters devices by cgroup v1 only. On a machine with only cgroup v2,
/// device nodes that are in the image or that the container creates must not work.
pub fn root_flags(privileged: bool, unified_cgroups: bool) -> MsFlags {
    if unified_cgroups && !privileged { MsFlags::MS_NODEV } else { MsFlags::empty() }
}
