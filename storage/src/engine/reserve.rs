//! The disk reserve: space for writes that are needed even if the disk is full. These are writes that were already accepted,
//! votes, and what an engine writes to reopen its files and to free space.
//!
//! The reserve is a file. It is deleted when a write finds no space, and created again when there is enough.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU8, Ordering},
};

use nix::{
    errno::Errno,
    fcntl::{FallocateFlags, fallocate},
    sys::statvfs::statvfs,
};
use parking_lot::Mutex;

use super::{Space, files};

const FILE: &str = "reserve";
const MIN_BYTES: u64 = 1 << 20;
const MAX_BYTES: u64 = 32 << 20;
/// The reserve uses at most 1/32 of the disk, and at most 1/16 of the free space when it is created.
const DISK_DIVISOR: u64 = 32;
const FREE_DIVISOR: u64 = 16;
/// Space is low below 1/8 of the disk, or below this size on large disks. RocksDB allocates as much at once for a new log file.
const LOW_SPACE_DISK_DIVISOR: u64 = 8;
const MAX_LOW_SPACE_BYTES: u64 = 32 << 20;

/// The disk reserve of one engine.
pub(super) struct Reserve {
    root: PathBuf,
    size_bytes: u64,
    space: AtomicU8,
    /// Locked while the file is created or deleted.
    changing: Mutex<()>,
}

/// The result of a check of the free space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SpaceCheck {
    Is(Space),
    /// There is enough space to create the reserve again.
    CanRestoreReserve,
}

/// Evaluates the free space, which does not include the reserve. `low_bytes` is the limit below which space is low. To avoid
/// frequent changes, space is enough again only at 1.5 times that limit.
fn evaluate(free_bytes: u64, reserve_bytes: u64, low_bytes: u64, before: Space) -> SpaceCheck {
    let enough = low_bytes + low_bytes / 2;
    match before {
        Space::Exhausted if free_bytes >= enough + reserve_bytes => SpaceCheck::CanRestoreReserve,
        Space::Exhausted => SpaceCheck::Is(Space::Exhausted),
        Space::Low if free_bytes < enough => SpaceCheck::Is(Space::Low),
        Space::Low => SpaceCheck::Is(Space::Enough),
        Space::Enough if free_bytes < low_bytes => SpaceCheck::Is(Space::Low),
        Space::Enough => SpaceCheck::Is(Space::Enough),
    }
}

/// The maximum size of the reserve on a disk of this size.
fn max_reserve_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / DISK_DIVISOR).clamp(MIN_BYTES, MAX_BYTES)
}

/// The size of a new reserve.
fn new_reserve_bytes(disk_bytes: u64, free_bytes: u64) -> u64 {
    max_reserve_bytes(disk_bytes).min(free_bytes / FREE_DIVISOR).max(MIN_BYTES)
}

/// Space is low if less than this is free.
fn low_space_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / LOW_SPACE_DISK_DIVISOR).min(MAX_LOW_SPACE_BYTES)
}

/// The size of the disk of a directory, and its free space.
fn disk_space(path: &Path) -> Result<(u64, u64), Errno> {
    let disk = statvfs(path)?;
    let block = disk.fragment_size() as u64;
    Ok((disk.blocks() as u64 * block, disk.blocks_available() as u64 * block))
}

impl Reserve {
    /// Opens the reserve in the engine's directory, or creates it if there is enough space.
    pub fn open(root: &Path) -> Self {
        let path = root.join(FILE);
        let mut found = fs::metadata(&path).map(|file| file.len()).ok().filter(|size| *size >= MIN_BYTES);
        let disk = disk_space(root).ok();
        // If the directory was copied from a larger disk, its reserve can be too large for this one.
        if let (Some(size), Some((total, _))) = (found, disk)
            && size > max_reserve_bytes(total)
            && File::options().write(true).open(&path).and_then(|file| file.set_len(max_reserve_bytes(total))).is_ok()
        {
            found = Some(max_reserve_bytes(total));
        }
        let size_bytes = found.or(disk.map(|(total, free)| new_reserve_bytes(total, free))).unwrap_or(MIN_BYTES);
        let before = if found.is_some() { Space::Enough } else { Space::Exhausted };
        let reserve = Self { root: root.to_owned(), size_bytes, space: AtomicU8::new(before as u8), changing: Mutex::new(()) };
        // A new directory has no reserve yet, but its disk was never full.
        reserve.check_after(Some(Space::Enough));
        reserve
    }

    pub fn space(&self) -> Space {
        Space::from_level(self.space.load(Ordering::Acquire))
    }

    /// Deletes the reserve after a write found no space. Returns whether there was one.
    pub fn release(&self) -> bool {
        let _changing = self.changing.lock();
        let before = self.set_space(Space::Exhausted);
        let removed = fs::remove_file(self.path()).is_ok();
        if before != Space::Exhausted {
            tracing::error!(path = %self.root.display(), "no space left on the disk; using the disk reserve");
        }
        removed
    }

    /// Checks the free space, and creates the reserve again if there is enough.
    pub fn check(&self) -> Space {
        self.check_after(None)
    }

    /// Logs how the space differs from `reported`, which is by default the result of the last check.
    fn check_after(&self, reported: Option<Space>) -> Space {
        let _changing = self.changing.lock();
        let before = self.space();
        let (total, free) = match disk_space(&self.root) {
            Ok(found) => found,
            Err(error) => {
                tracing::warn!(path = %self.root.display(), %error, "failed to check the free disk space");
                return before;
            }
        };
        let size_bytes = self.size_bytes;
        let now = match evaluate(free, size_bytes, low_space_bytes(total), before) {
            SpaceCheck::Is(space) => space,
            SpaceCheck::CanRestoreReserve => match allocate_or_remove(&self.path(), size_bytes) {
                Ok(()) => Space::Enough,
                Err(error) => {
                    tracing::warn!(path = %self.root.display(), %error, "failed to create the disk reserve");
                    Space::Exhausted
                }
            },
        };
        self.set_space(now);
        match (reported.unwrap_or(before), now) {
            (Space::Enough, Space::Low) => {
                tracing::error!(path = %self.root.display(), free_bytes = free, "the disk is nearly full");
            }
            (Space::Low | Space::Exhausted, Space::Enough) => {
                tracing::info!(path = %self.root.display(), free_bytes = free, "the disk has space again");
            }
            _ => {}
        }
        now
    }

    /// Returns the space as of the last check.
    fn set_space(&self, space: Space) -> Space {
        Space::from_level(self.space.swap(space as u8, Ordering::AcqRel))
    }

    fn path(&self) -> PathBuf {
        self.root.join(FILE)
    }
}

/// As [`allocate`]. After an error, removes the incomplete file, because it would use the scarce space.
fn allocate_or_remove(path: &Path, size_bytes: u64) -> io::Result<()> {
    allocate(path, size_bytes).inspect_err(|_| drop(fs::remove_file(path)))
}

/// Creates a file and allocates its blocks.
fn allocate(path: &Path, size_bytes: u64) -> io::Result<()> {
    let mut file = File::create(path)?;
    let length = i64::try_from(size_bytes).map_err(io::Error::other)?;
    match fallocate(&file, FallocateFlags::empty(), 0, length) {
        Ok(()) => {}
        // On file systems that cannot allocate blocks, write them.
        Err(Errno::EOPNOTSUPP) => file.write_all(&vec![0; usize::try_from(size_bytes).map_err(io::Error::other)?])?,
        Err(error) => return Err(error.into()),
    }
    file.sync_all()?;
    files::sync_dir(path.parent().unwrap_or(path)).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_is_enough_again_only_well_above_the_limit() {
        use Space::{Enough, Exhausted, Low};
        for (free, before, expected) in [
            (100, Enough, SpaceCheck::Is(Enough)),
            (10, Enough, SpaceCheck::Is(Enough)),
            (9, Enough, SpaceCheck::Is(Low)),
            (14, Low, SpaceCheck::Is(Low)),
            (15, Low, SpaceCheck::Is(Enough)),
            (0, Low, SpaceCheck::Is(Low)),
            (19, Exhausted, SpaceCheck::Is(Exhausted)),
            (20, Exhausted, SpaceCheck::CanRestoreReserve),
        ] {
            assert_eq!(evaluate(free, 5, 10, before), expected, "{free} bytes free, {before:?} before");
        }
    }

    #[test]
    fn the_reserve_uses_a_small_part_of_the_disk() {
        let mib = |count: u64| count << 20;
        for (disk, free, expected) in [
            (mib(1 << 20), mib(1 << 19), mib(32)),
            (mib(512), mib(500), mib(16)),
            (mib(96), mib(90), mib(3)),
            (mib(100_000), mib(64), mib(4)),
            (mib(8), mib(0), mib(1)),
        ] {
            assert_eq!(new_reserve_bytes(disk, free), expected);
        }
    }

    #[test]
    fn a_reserve_from_a_larger_disk_shrinks() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        // A sparse file is enough, because only its length matters here.
        File::create(&path).unwrap().set_len(MAX_BYTES * 4).unwrap();
        Reserve::open(dir.path());
        assert!(fs::metadata(&path).unwrap().len() <= MAX_BYTES);
    }

    #[test]
    fn the_reserve_is_created_released_once_and_created_again() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::open(dir.path());
        assert_eq!(reserve.space(), Space::Enough, "the machine that runs this test has space");
        let size = fs::metadata(dir.path().join(FILE)).unwrap().len();
        assert!((MIN_BYTES..=MAX_BYTES).contains(&size));
        assert!(reserve.release());
        assert!(!reserve.release());
        assert_eq!(reserve.space(), Space::Exhausted);
        assert!(!dir.path().join(FILE).exists());
        assert_eq!(reserve.check(), Space::Enough);
        assert!(dir.path().join(FILE).exists());
    }
}
