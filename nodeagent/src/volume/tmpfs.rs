//! Folders in memory.

use std::{io, path::Path};

use nix::mount::{MsFlags, mount};
use trireme_containers::mounts::is_mount_point;

use super::ownership::Access;

/// Mounts a tmpfs on `target` if none is mounted.
///
/// # Errors
/// If the kernel refuses the mount, for example without root.
pub fn ensure(target: &Path, access: Access, size_bytes: Option<u64>) -> io::Result<()> {
    if is_mount_point(target)? {
        return Ok(());
    }
    let mut options = format!("mode={:o}", access.mode);
    options.extend(access.group.map(|group| format!(",gid={group}")));
    options.extend(size_bytes.map(|bytes| format!(",size={bytes}")));
    mount(Some("tmpfs"), target, Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some(options.as_str()))?;
    Ok(())
}
