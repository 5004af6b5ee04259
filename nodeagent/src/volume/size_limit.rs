//! Enforces the size of a provisioned volume: the volume is a sparse file with a file system of its own, mounted through a loop
//! device. The kernel frees that device with its last mount. All calls block.
//!
//! The file system is XFS. A mounted ext4 grows only with `CAP_SYS_RESOURCE`, which a node in a container often lacks.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use trireme_containers::files::{remove_tree, write_atomically};

use super::{
    PROVISIONER_RECORDS,
    disk::run,
    mount::{self, MountOptions},
};

const MIB: u64 = 1 << 20;
const MIN_FILE_BYTES: u64 = 16 * MIB;
/// From this size on, mkfs.xfs makes a journal of 64 MiB. A smaller file system needs its flag `--unsupported`.
const REGULAR_FILE_BYTES: u64 = 300 * MIB;

/// The size of the file in which a volume has this much room besides its journal.
fn file_bytes(room: u64) -> u64 {
    let regular = room.saturating_add(64 * MIB);
    if regular >= REGULAR_FILE_BYTES { regular } else { (room + 6 * MIB).max(MIN_FILE_BYTES) }
}

/// The file of a volume.
pub struct VolumeFile<'a>(pub &'a Path);

impl VolumeFile<'_> {
    /// The volume appears complete or not at all.
    pub fn create(&self, bytes: u64) -> io::Result<()> {
        let unfinished = self.beside("new");
        remove_tree(&unfinished)?;
        self.format_and_rename(&unfinished, bytes).inspect_err(|_| drop(remove_tree(&unfinished)))
    }

    fn format_and_rename(&self, unfinished: &Path, bytes: u64) -> io::Result<()> {
        File::create(unfinished)?.set_len(file_bytes(bytes))?;
        // Before version 5.19, mkfs.xfs neither knows nor needs the flag.
        run("mkfs.xfs", &["-q"], &[unfinished], &[])
            .or_else(|error| run("mkfs.xfs", &["-q", "--unsupported"], &[unfinished], &[]).map_err(|_| error))?;
        // Every user of a pod can write to it.
        self.while_mounted(unfinished, |root| fs::set_permissions(root, fs::Permissions::from_mode(0o777)))?;
        write_atomically(&self.beside("size"), bytes.to_string().as_bytes())?;
        fs::rename(unfinished, self.0)
    }

    pub fn mount(&self, target: &Path, options: &MountOptions) -> io::Result<()> {
        let _lock = self.lock()?;
        mount::staged(target, options.flags, |stage| mount_file(self.0, stage))
    }

    /// False for a volume that is a directory, or does not exist yet. A crash can leave the file system smaller than its file, so
    /// the size has a record of its own.
    pub fn is_smaller_than(&self, bytes: u64) -> bool {
        self.0.is_file() && fs::read_to_string(self.beside("size")).ok().and_then(|text| text.parse().ok()).unwrap_or(0) < bytes
    }

    /// Grows the volume, even while pods use it. Never shrinks it.
    pub fn grow(&self, bytes: u64) -> io::Result<()> {
        let file = self.lock()?;
        file.set_len(file_bytes(bytes).max(file.metadata()?.len()))?;
        self.while_mounted(self.0, |root| {
            let device = run("findmnt", &["--noheadings", "--first-only", "--output", "SOURCE", "--mountpoint"], &[root], &[])?;
            run("losetup", &["--set-capacity"], &[Path::new(device.trim())], &[])?;
            run("xfs_growfs", &["-d"], &[root], &[]).map(drop)
        })?;
        write_atomically(&self.beside("size"), bytes.to_string().as_bytes())
    }

    /// Removes what belongs to the volume besides its data.
    pub fn remove_records(&self) -> io::Result<()> {
        mount::unmount(&self.beside("mount"))?;
        for what in ["mount", "new", "size"] {
            remove_tree(&self.beside(what))?;
        }
        Ok(())
    }

    fn while_mounted(&self, file: &Path, work: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let root = self.beside("mount");
        mount::unmount(&root)?;
        fs::create_dir_all(&root)?;
        let result =
            mount_file(file, &root).and_then(|()| work(&root)).and_then(|()| Ok(nix::unistd::syncfs(File::open(&root)?)?));
        mount::unmount(&root)?;
        fs::remove_dir(&root)?;
        result
    }

    /// A path among the provisioner's records. No volume's name starts with a dot.
    fn beside(&self, what: &str) -> PathBuf {
        let mut name = OsStr::new(&format!(".{what}-")).to_owned();
        name.push(self.0.file_name().unwrap_or_default());
        self.0.with_file_name(PROVISIONER_RECORDS).join(name)
    }

    /// Two mounts at once could each get a loop device.
    fn lock(&self) -> io::Result<File> {
        let file = File::options().write(true).open(self.0)?;
        file.lock()?;
        Ok(file)
    }
}

/// mount(8) takes the loop device that the file has already, so that all pods share one file system. With `discard`, deleted
/// files free the node's disk. With `nouuid`, a copy of a volume can be mounted beside it.
fn mount_file(file: &Path, target: &Path) -> io::Result<()> {
    run("mount", &["--no-mtab", "--types", "xfs", "--options", "loop,discard,nouuid"], &[file, target], &[]).map(drop)
}
