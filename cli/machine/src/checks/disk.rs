//! Checks of the disk that has the data directories.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::Instant;

use super::finding::Finding;

const MIN_FREE_BYTES: u64 = 256 << 20;
const SYNCS: usize = 30;
/// Fewer syncs are measured on a disk that would take longer.
const MEASURING_TIME: Duration = Duration::from_secs(1);
/// Each write waits for a sync. etcd's guide to hardware names the same limit.
const SLOW_SYNC: Duration = Duration::from_millis(10);

/// The data directory, or the directory in which it will be.
fn existing(data_dir: &Path) -> PathBuf {
    data_dir.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("/")).to_owned()
}

/// One finding for each disk.
pub fn space(data_dirs: impl Iterator<Item = PathBuf>) -> Vec<Finding> {
    let mut dirs: Vec<PathBuf> = data_dirs.map(|data_dir| existing(&data_dir)).collect();
    dirs.dedup_by_key(|dir| dir.metadata().map(|metadata| metadata.dev()).ok());
    dirs.iter().map(|dir| space_in(dir)).collect()
}

fn space_in(dir: &Path) -> Finding {
    const CHECK: &str = "disk space";
    let free = nix::sys::statvfs::statvfs(dir).map(|disk| disk.blocks_available() * disk.fragment_size());
    let dir = dir.display();
    match free {
        Ok(free) if free >= MIN_FREE_BYTES => Finding::fine(CHECK, format!("{:.1} GB free in {dir}", free as f64 / 1e9)),
        Ok(free) => Finding::failure(CHECK, format!("{dir} has {} MiB free; make room for {}", free >> 20, MIN_FREE_BYTES >> 20)),
        Err(error) => Finding::failure(CHECK, format!("cannot check {dir}: {error}")),
    }
}

pub async fn sync_time(data_dir: &Path) -> Finding {
    const CHECK: &str = "disk sync";
    let dir = existing(data_dir);
    let measured = trireme_system::spawn_blocking(move || median_sync_time(&dir)).await;
    match measured.unwrap_or_else(|error| Err(error.into())) {
        Ok(time) if time < SLOW_SYNC => Finding::fine(CHECK, format!("takes {time:.1?}")),
        Ok(time) => Finding::warning(CHECK, format!("takes {time:.1?}, and each write waits for one; give the master an SSD")),
        Err(error) => Finding::failure(CHECK, format!("cannot write in {}: {error}", data_dir.display())),
    }
}

fn median_sync_time(dir: &Path) -> io::Result<Duration> {
    let path = dir.join(format!(".trireme-doctor-{}", std::process::id()));
    let mut file = File::create(&path)?;
    std::fs::remove_file(&path)?;
    let started = Instant::now();
    let mut times = Vec::new();
    while times.is_empty() || (times.len() < SYNCS && started.elapsed() < MEASURING_TIME) {
        file.write_all(&[1; 4096])?;
        let before = Instant::now();
        file.sync_data()?;
        times.push(before.elapsed());
    }
    times.sort();
    Ok(times[times.len() / 2])
}
