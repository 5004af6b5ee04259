//! Makes the directory of all pods a shared mount. Mounts that the agent creates in it later are then visible in mount namespaces
//! that exist already: the namespaces of the sandboxes and of container runtimes. The root of a machine is not a shared mount
//! everywhere.

use std::{fs, io, path::Path};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use trireme_containers::mounts::{is_in_shared_mount, mounts_under};

/// Makes the directory a shared mount (mount_namespaces(7)), unless it is inside one. A bind mount there would be a peer of that
/// mount, and every volume would be mounted in both.
///
/// # Errors
/// If the kernel refuses the mount, for example without root.
pub fn share(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    if is_in_shared_mount(dir)? {
        return Ok(());
    }
    if !mounts_under(dir)?.iter().any(|mounted| mounted == dir) {
        mount(Some(dir), dir, None::<&str>, MsFlags::MS_BIND | MsFlags::MS_REC, None::<&str>)?;
    }
    Ok(mount(None::<&str>, dir, None::<&str>, MsFlags::MS_SHARED, None::<&str>)?)
}

/// Removes the mount if nothing is mounted inside, so that the directory can be deleted.
///
/// # Errors
/// If the list of mounts cannot be read, or the kernel refuses.
pub fn release(dir: &Path) -> io::Result<()> {
    match mounts_under(dir)?.as_slice() {
        [only] if only == dir => Ok(umount2(dir, MntFlags::MNT_DETACH)?),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use trireme_containers::mounts::unmount_under;

    use super::*;
    use crate::volume::{ownership::Access, tmpfs};

    #[test]
    #[ignore = "needs root to mount"]
    fn a_volume_is_mounted_once_also_below_a_shared_root() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        let volume = root.join("pods/volume");
        share(&root).unwrap();
        share(&root.join("pods")).unwrap();
        fs::create_dir(&volume).unwrap();
        tmpfs::ensure(&volume, Access::new(0o700, None), None).unwrap();
        let found = (mounts_under(&volume).unwrap().len(), is_in_shared_mount(&volume).unwrap());
        unmount_under(&root).unwrap();
        assert_eq!(found, (1, true));
    }
}
