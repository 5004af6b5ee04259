//! A small disk for the data of one member: a file system in a file. Filling it does not affect other programs.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use anyhow::{Context, Result};
use nix::fcntl::{FallocateFlags, fallocate};
use trireme_localcluster::harness::run;

const DISK_BYTES: u64 = 400 << 20;
const ALLOCATION_BYTES: i64 = 1 << 20;
/// How often a [`Filler`] takes the space that others have freed.
const REFILL_PERIOD: Duration = Duration::from_millis(20);

/// A disk. It is mounted until it is dropped.
pub struct Disk {
    mount: PathBuf,
    image: PathBuf,
}

impl Disk {
    /// Creates a disk and mounts it at `mount`.
    ///
    /// # Errors
    /// When we are not root.
    pub fn new(mount: &Path) -> Result<Self> {
        let image = mount.with_extension("disk");
        fs::create_dir_all(mount).with_context(|| format!("cannot create {}", mount.display()))?;
        File::create(&image)
            .and_then(|file| file.set_len(DISK_BYTES))
            .with_context(|| format!("cannot create {}", image.display()))?;
        let [target, file] = [mount, image.as_path()].map(|path| path.display().to_string());
        run("mkfs.ext4", &["-q", "-m", "0", &file])?;
        // Some machines have no loop devices. Use memory there.
        if run("mount", &["-o", "loop", &file, &target]).is_err() {
            run("mount", &["-t", "tmpfs", "-o", &format!("size={DISK_BYTES}"), "trireme-jepsen", &target])?;
        }
        Ok(Self { mount: mount.to_owned(), image })
    }

    /// Fills the disk to the last byte, and keeps it full until the [`Filler`] is dropped.
    ///
    /// # Errors
    /// When the file that fills the disk cannot be created.
    pub async fn fill(&self) -> Result<Filler> {
        let path = self.mount.join("filler");
        trireme_system::spawn_blocking(|| Filler::start(path)).await?
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Processes that still use the disk keep it until they end.
        if let Err(error) = run("umount", &["--lazy", &self.mount.display().to_string()]) {
            eprintln!("trireme-jepsen: {error:#}");
        }
        let _ = fs::remove_file(&self.image);
    }
}

/// A file that takes all free space of a disk until it is dropped, including the space that others free later.
pub struct Filler {
    path: PathBuf,
    is_dropped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Filler {
    /// Creates the file. Blocks until the disk is full.
    ///
    /// # Errors
    /// When the file cannot be created.
    pub fn start(path: PathBuf) -> Result<Self> {
        let file = File::options().create(true).append(true).open(&path);
        let mut file = file.with_context(|| format!("cannot create {}", path.display()))?;
        // Writing all of it would take longer than the fault lasts, and delay the syncs of everything else on the machine.
        let mut length = 0;
        while fallocate(&file, FallocateFlags::empty(), length, ALLOCATION_BYTES).is_ok() {
            length += ALLOCATION_BYTES;
        }
        let mut fill = move || {
            for size in [1 << 20, 1 << 16, 1 << 10, 1] {
                while file.write_all(&vec![0; size]).is_ok() {}
            }
        };
        fill();
        let is_dropped = Arc::<AtomicBool>::default();
        let dropped = is_dropped.clone();
        let thread = std::thread::spawn(move || {
            while !dropped.load(Ordering::Relaxed) {
                std::thread::sleep(REFILL_PERIOD);
                fill();
            }
        });
        Ok(Self { path, is_dropped, thread: Some(thread) })
    }
}

impl Drop for Filler {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::Relaxed);
        // The thread cannot panic, so the result does not matter.
        let _ = self.thread.take().map(JoinHandle::join);
        let _ = fs::remove_file(&self.path);
    }
}
