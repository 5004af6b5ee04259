//! Directories in memory.

use std::{fs, io, os::unix::fs::PermissionsExt, path::Path};

use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
};
use trireme_containers::mounts::is_mount_point;

use super::ownership::Access;

/// A tmpfs has it by default, and the kubelet keeps it.
const STICKY_BIT: u32 = 0o1000;

/// Mounts a tmpfs on `target` if none is mounted.
///
/// # Errors
/// If the kernel refuses the mount, for example without root.
pub fn ensure(target: &Path, access: Access, size_bytes: Option<u64>) -> io::Result<()> {
    if is_mount_point(target)? {
        return Ok(());
    }
    let mut options = access_options(Access { mode: access.mode | STICKY_BIT, ..access });
    options.extend(size_bytes.map(|bytes| format!(",size={bytes}")));
    // Secrets must not reach a swap device. Linux knows the option since 6.4.
    match mount_with("tmpfs", target, &format!("{options},noswap")) {
        Err(Errno::EINVAL) => Ok(mount_with("tmpfs", target, &options)?),
        other => Ok(other?),
    }
}

/// Mounts a hugetlbfs on `target` if none is mounted.
///
/// # Errors
/// If the kernel has no pages of this size.
pub fn ensure_huge_pages(target: &Path, access: Access, page_bytes: i64) -> io::Result<()> {
    if is_mount_point(target)? {
        return Ok(());
    }
    mount_with("hugetlbfs", target, &format!("{},pagesize={page_bytes}", access_options(access)))
        .map_err(|error| io::Error::other(format!("failed to mount hugetlbfs with pages of {page_bytes} bytes: {error}")))?;
    // Its option `mode` drops the setgid bit.
    fs::set_permissions(target, fs::Permissions::from_mode(access.mode))
}

fn access_options(access: Access) -> String {
    let group = access.group.map(|group| format!(",gid={group}")).unwrap_or_default();
    format!("mode={:o}{group}", access.mode)
}

fn mount_with(file_system: &str, target: &Path, options: &str) -> nix::Result<()> {
    mount(Some(file_system), target, Some(file_system), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some(options))
}

#[cfg(test)]
mod tests {
    use nix::sys::statfs::{HUGETLBFS_MAGIC, statfs};

    use super::*;
    use crate::volume::mount::unmount;

    #[test]
    #[ignore = "needs root to mount"]
    fn a_directory_in_huge_pages_has_their_size() {
        let dir = tempfile::tempdir().unwrap();
        let access = Access { mode: 0o2777, group: Some(7) };
        let refusal = ensure_huge_pages(dir.path(), access, 3 << 20).unwrap_err();
        assert!(refusal.to_string().starts_with("failed to mount hugetlbfs with pages of 3145728 bytes"), "{refusal}");
        ensure_huge_pages(dir.path(), access, 2 << 20).unwrap();
        let file_system = statfs(dir.path()).unwrap();
        let metadata = fs::metadata(dir.path()).unwrap();
        unmount(dir.path()).unwrap();
        assert_eq!((file_system.filesystem_type(), file_system.block_size()), (HUGETLBFS_MAGIC, 2 << 20));
        assert_eq!(metadata.permissions().mode() & 0o7777, 0o2777);
    }
}
