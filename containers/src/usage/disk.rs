//! The space of file systems, and the space that a directory takes.

use std::{
    fs::{self, File, Metadata},
    io,
    iter::Sum,
    ops::Add,
    os::{fd::OwnedFd, unix::fs::MetadataExt},
    path::Path,
};

use crate::files::{descriptor, enter};

/// Each level needs two open descriptors, so deeper directories are not counted.
const MAX_DEPTH: usize = 128;
/// The unit of `st_blocks` (inode(7)).
const BLOCK_BYTES: u64 = 512;

/// What `df` shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileSystem {
    pub capacity_bytes: u64,
    pub available_bytes: u64,
    pub used_bytes: u64,
    /// 0 if the file system has no fixed number.
    pub inodes: u64,
    pub inodes_free: u64,
}

/// The file system that `path` is on.
pub fn file_system(path: &Path) -> io::Result<FileSystem> {
    let stat = nix::sys::statvfs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(stat.fragment_size());
    Ok(FileSystem {
        capacity_bytes: bytes(stat.blocks()),
        available_bytes: bytes(stat.blocks_available()),
        used_bytes: bytes(stat.blocks().saturating_sub(stat.blocks_free())),
        inodes: stat.files(),
        inodes_free: stat.files_available(),
    })
}

/// What `du` shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TreeUsage {
    pub bytes: u64,
    pub inodes: u64,
}

impl Add for TreeUsage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_add(other.bytes), inodes: self.inodes.saturating_add(other.inodes) }
    }
}

impl Sum for TreeUsage {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), Add::add)
    }
}

/// Measures a directory while a pod may change it. Follows no link inside and enters no mount.
pub fn tree_usage(path: &Path) -> io::Result<TreeUsage> {
    // With the dot, only a directory is opened. Opening a pipe would block.
    let dir = File::open(path.join("."))?;
    Ok(entry_usage(&dir.metadata()?) + content_usage(&dir.into(), 0)?)
}

fn content_usage(dir: &OwnedFd, depth: usize) -> io::Result<TreeUsage> {
    let mut total = TreeUsage::default();
    for entry in fs::read_dir(descriptor(dir))?.map_while(Result::ok) {
        let Ok(metadata) = entry.metadata() else { continue };
        total = total + entry_usage(&metadata);
        if metadata.is_dir() && depth < MAX_DEPTH {
            let inner = enter(dir, Path::new(&entry.file_name())).and_then(|inner| content_usage(&inner, depth + 1));
            total = total + inner.unwrap_or_default();
        }
    }
    Ok(total)
}

/// Each hard link counts for its share of the file, so no list of the files that were seen is needed.
fn entry_usage(metadata: &Metadata) -> TreeUsage {
    let links = if metadata.is_dir() { 1 } else { metadata.nlink().max(1) };
    TreeUsage { bytes: metadata.blocks().saturating_mul(BLOCK_BYTES).div_ceil(links), inodes: 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_holes_take_no_space() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        fs::create_dir_all(path("tree/inner")).unwrap();
        fs::write(path("tree/inner/file"), vec![1; 1 << 20]).unwrap();
        fs::write(path("outside"), vec![1; 1 << 20]).unwrap();
        fs::hard_link(path("tree/inner/file"), path("tree/again")).unwrap();
        std::os::unix::fs::symlink(dir.path(), path("tree/link")).unwrap();
        File::create(path("tree/holes")).unwrap().set_len(1 << 30).unwrap();
        let usage = tree_usage(&path("tree")).unwrap();
        assert_eq!((usage.bytes >> 20, usage.inodes), (1, 6));
        assert_eq!(tree_usage(&path("outside")).unwrap_err().kind(), io::ErrorKind::NotADirectory);
    }
}
