//! One member of the store.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use super::{disk::Disk, machine::Machine, process::Process, software::Software};
use crate::simulated::{DiskImage, SimulatedMachine};

/// Where a member listens.
#[derive(Clone, Copy, Debug)]
pub struct Addresses {
    /// The Kubernetes API.
    pub api: SocketAddr,
    /// Requests of the other members.
    pub peer: SocketAddr,
    /// The etcd API.
    pub client: SocketAddr,
}

/// One member of the store. Its process can be started and killed repeatedly.
pub struct Member {
    pub name: String,
    pub zone: String,
    /// A tie-breaker has no API, so only the other members can say how it is doing.
    pub is_tie_breaker: bool,
    pub addresses: Addresses,
    /// The data directory.
    pub dir: PathBuf,
    pub process: Process,
    /// The disk of the data directory, if the member has its own.
    pub disk: Option<Disk>,
    /// `None` on the loopback interface.
    pub machine: Option<Machine>,
    /// The file that sets the member's clock, if it has its own.
    pub(super) clock: Option<PathBuf>,
}

/// A copy of what a member has stored.
pub enum DataCopy {
    Directory(PathBuf),
    Simulated(Arc<SimulatedMachine>, DiskImage),
}

impl Member {
    pub fn simulated_machine(&self) -> Option<&Arc<SimulatedMachine>> {
        self.machine.as_ref()?.simulated()
    }

    /// Sets the clock that the process sees, as an offset from the true time.
    ///
    /// # Errors
    /// When the member does not have its own clock.
    pub fn set_clock(&self, offset_seconds: i64) -> Result<()> {
        if let Some(machine) = self.simulated_machine() {
            machine.host.set_wall_clock(offset_seconds);
            return Ok(());
        }
        let file = self.clock.as_ref().context("the members do not have their own clocks")?;
        fs::write(file, format!("{offset_seconds:+}")).with_context(|| format!("cannot write {}", file.display()))
    }

    pub fn has_own_clock(&self) -> bool {
        self.clock.is_some()
    }

    /// Deletes everything that the member has stored. The process must not run.
    ///
    /// # Errors
    /// When a file cannot be deleted.
    pub fn delete_data(&self) -> Result<()> {
        if let Some(machine) = self.simulated_machine() {
            machine.erase_disk();
        }
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        // The file system of a disk has the directory `lost+found`.
        for path in entries.filter(|entry| entry.file_name() != "lost+found").map(|entry| entry.path()) {
            let deleted = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            deleted.with_context(|| format!("cannot delete {}", path.display()))?;
        }
        Ok(())
    }

    /// The process must not run.
    ///
    /// # Errors
    /// When the files cannot be copied.
    pub async fn copy_data(&self) -> Result<DataCopy> {
        if let Some(machine) = self.simulated_machine() {
            return Ok(DataCopy::Simulated(machine.clone(), machine.copy_disk()));
        }
        let copy = self.process.log().with_extension("earlier-data");
        copy_engines(&self.dir, &copy).await?;
        Ok(DataCopy::Directory(copy))
    }

    /// Replaces everything that the member has stored. The process must not run.
    ///
    /// # Errors
    /// When the files cannot be copied.
    pub async fn restore_data(&self, copy: DataCopy) -> Result<()> {
        match copy {
            DataCopy::Simulated(machine, image) => machine.restore_disk(image),
            DataCopy::Directory(copy) => {
                self.delete_data()?;
                copy_engines(&copy, &self.dir).await?;
                fs::remove_dir_all(&copy)?;
            }
        }
        Ok(())
    }

    pub fn peer_url(&self, software: &Software) -> String {
        format!("{}://{}", software.scheme(), self.addresses.peer)
    }
}

async fn copy_engines(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let parts = ["log", "state"].map(|part| from.join(part));
    let copied = Command::new("cp").arg("-a").args(parts).arg(to).output().await.context("cannot run cp")?;
    ensure!(copied.status.success(), "cannot copy {}: {}", from.display(), String::from_utf8_lossy(&copied.stderr));
    Ok(())
}
