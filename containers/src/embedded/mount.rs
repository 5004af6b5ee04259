//! Makes one mount. Targets are descriptors, so that no link can redirect a mount after its path was resolved.

use std::{io, os::fd::OwnedFd, path::Path};

use nix::{
    mount::{MsFlags, mount},
    sys::statvfs::{FsFlags, fstatvfs},
};
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};

use crate::files::descriptor;

/// The options of an OCI mount.
#[derive(Debug, PartialEq, Eq)]
pub struct Options {
    pub flags: MsFlags,
    pub propagation: MsFlags,
    /// Those for the file system.
    pub data: Vec<String>,
}

impl Options {
    pub fn parse(words: &[String]) -> Options {
        let mut options = Options { flags: MsFlags::empty(), propagation: MsFlags::MS_PRIVATE, data: Vec::new() };
        for word in words {
            match word.as_str() {
                "ro" => options.flags |= MsFlags::MS_RDONLY,
                "nosuid" => options.flags |= MsFlags::MS_NOSUID,
                "nodev" => options.flags |= MsFlags::MS_NODEV,
                "noexec" => options.flags |= MsFlags::MS_NOEXEC,
                "strictatime" => options.flags |= MsFlags::MS_STRICTATIME,
                "rslave" => options.propagation = MsFlags::MS_SLAVE,
                "rshared" => options.propagation = MsFlags::MS_SHARED,
                // The defaults.
                "rw" | "relatime" | "rprivate" | "rbind" => {}
                _ => options.data.push(word.clone()),
            }
        }
        options
    }
}

/// A copy of the mounts at and below a file that is not attached anywhere yet.
pub fn copy_tree(source: &OwnedFd) -> io::Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_RECURSIVE;
    Ok(open_tree(source, "", flags | OpenTreeFlags::AT_EMPTY_PATH)?)
}

/// Like [`copy_tree`], without the mounts below the file.
pub fn copy_mount(source: &OwnedFd) -> io::Result<OwnedFd> {
    Ok(open_tree(source, "", OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_EMPTY_PATH)?)
}

/// Opens a path of the machine, and follows its links.
pub fn open_path(path: &Path) -> io::Result<OwnedFd> {
    Ok(open_tree(rustix::fs::CWD, path, OpenTreeFlags::OPEN_TREE_CLOEXEC)?)
}

/// `tree` stands for the new mount afterwards.
pub fn attach(tree: &OwnedFd, target: &OwnedFd) -> io::Result<()> {
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    Ok(move_mount(tree, "", target, "", flags)?)
}

pub fn bind(source: &OwnedFd, target: &OwnedFd, flags: MsFlags) -> io::Result<()> {
    let tree = copy_tree(source)?;
    attach(&tree, target)?;
    add_flags(&tree, flags)
}

pub fn new_file_system(kind: &str, target: &OwnedFd, flags: MsFlags, data: &str) -> io::Result<()> {
    Ok(mount(Some(kind), &descriptor(target), Some(kind), flags, Some(data))?)
}

/// Restricts one mount further. A remount replaces all flags, so the present ones are named again.
pub fn add_flags(mounted: &OwnedFd, mut flags: MsFlags) -> io::Result<()> {
    if flags.is_empty() {
        return Ok(());
    }
    let present = fstatvfs(mounted)?.flags();
    for (reported, flag) in [
        (FsFlags::ST_RDONLY, MsFlags::MS_RDONLY),
        (FsFlags::ST_NOSUID, MsFlags::MS_NOSUID),
        (FsFlags::ST_NODEV, MsFlags::MS_NODEV),
        (FsFlags::ST_NOEXEC, MsFlags::MS_NOEXEC),
    ] {
        if present.contains(reported) {
            flags |= flag;
        }
    }
    change(&descriptor(mounted), MsFlags::MS_REMOUNT | MsFlags::MS_BIND | flags)
}

/// Changes the flags or the propagation of the mount at a path.
pub fn change(path: &Path, flags: MsFlags) -> io::Result<()> {
    Ok(mount(None::<&str>, path, None::<&str>, flags, None::<&str>)?)
}
