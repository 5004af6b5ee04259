//! Lists and removes the mounts of this machine.

use std::{
    fs, io,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, open, openat2},
    mount::{MntFlags, umount2},
    sys::stat::Mode,
};

/// Whether something is mounted on `path`, even a directory of the same disk. Does not read the list of mounts.
///
/// # Errors
/// If the path exists but cannot be reached.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Err(io::ErrorKind::InvalidInput.into()) };
    let flags = OFlag::O_PATH | OFlag::O_CLOEXEC;
    let how = OpenHow::new().flags(flags | OFlag::O_NOFOLLOW).resolve(ResolveFlag::RESOLVE_NO_XDEV);
    match open(parent, flags, Mode::empty()).and_then(|parent| openat2(parent, name, how)) {
        Err(Errno::EXDEV) => Ok(true),
        Ok(_) | Err(Errno::ENOENT) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Unmounts everything at and under `dir`.
///
/// # Errors
/// If the list of mounts cannot be read, or a mount cannot be removed.
pub fn unmount_under(dir: &Path) -> io::Result<()> {
    let mut mounts = mounts_under(dir)?;
    // The innermost first.
    mounts.sort_by_key(|mounted| std::cmp::Reverse(mounted.components().count()));
    for mounted in mounts {
        match umount2(&mounted, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
            // The list also has the copies of shared mounts, which go with their originals.
            Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// The mount points at and under `dir`.
///
/// # Errors
/// If the list of mounts cannot be read.
pub fn mounts_under(dir: &Path) -> io::Result<Vec<PathBuf>> {
    // The list has the source of each sub path, and a pod can give that any name.
    let table = fs::read("/proc/self/mountinfo")?;
    Ok(mount_points(&String::from_utf8_lossy(&table)).filter(|mounted| mounted.starts_with(dir)).collect())
}

/// Whether the mount that contains `path` passes new mounts on to its copies (mount_namespaces(7)).
///
/// # Errors
/// If the path does not exist, or the list of mounts cannot be read.
pub fn is_in_shared_mount(path: &Path) -> io::Result<bool> {
    let opened = open(path, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?;
    let facts = fs::read_to_string(format!("/proc/thread-self/fdinfo/{}", opened.as_raw_fd()))?;
    let id = facts.lines().find_map(|line| line.strip_prefix("mnt_id:")).ok_or(io::ErrorKind::InvalidData)?.trim();
    let table = fs::read("/proc/thread-self/mountinfo")?;
    let table = String::from_utf8_lossy(&table);
    let line = table.lines().find(|line| line.split(' ').next() == Some(id)).unwrap_or_default();
    let mut optional_fields = line.split(' ').skip(6).take_while(|field| *field != "-");
    Ok(optional_fields.any(|field| field.starts_with("shared:")))
}

/// The fifth field of each line of `mountinfo`, with its octal escapes decoded (proc(5)).
fn mount_points(table: &str) -> impl Iterator<Item = PathBuf> {
    table.lines().filter_map(|line| line.split(' ').nth(4)).map(|escaped| {
        let text = escaped.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\");
        PathBuf::from(text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_are_parsed_from_mountinfo() {
        let table = "36 35 98:0 / /mnt/a\\040b rw,noatime master:1 - ext3 /dev/root rw\n37 36 0:5 / /mnt rw - tmpfs tmpfs rw\n";
        let points: Vec<PathBuf> = mount_points(table).collect();
        assert_eq!(points, [PathBuf::from("/mnt/a b"), PathBuf::from("/mnt")]);
    }
}
