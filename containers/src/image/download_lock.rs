//! Lets one process download a layer while the others that share the store wait. The lock only saves traffic: adding a layer
//! twice does no harm.

use std::{
    fs::{self, File, TryLockError},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::{Instant, sleep};

use super::progress::LayerProgress;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The holder may be frozen, as after `trireme pause`.
const MAX_WAIT_WITHOUT_PROGRESS: Duration = Duration::from_secs(60);

/// Its file has the number of bytes that have arrived, and is deleted at the end.
pub(super) struct DownloadLock {
    file: File,
    path: PathBuf,
}

impl DownloadLock {
    /// Waits until no other download of the layer makes progress, and shows that progress meanwhile.
    pub async fn acquire(path: &Path, progress: &LayerProgress) -> io::Result<DownloadLock> {
        let mut seen_bytes = 0;
        let mut changed_at = Instant::now();
        loop {
            let file = File::options().create(true).truncate(false).read(true).write(true).open(path)?;
            match file.try_lock() {
                Ok(()) => return Ok(DownloadLock { file, path: path.to_owned() }),
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => return Err(error),
            }
            let mut number = [0; 8];
            if file.read_exact_at(&mut number, 0).is_ok() && u64::from_le_bytes(number) != seen_bytes {
                seen_bytes = u64::from_le_bytes(number);
                changed_at = Instant::now();
                progress.set(seen_bytes);
            }
            if changed_at.elapsed() > MAX_WAIT_WITHOUT_PROGRESS {
                remove(path);
                changed_at = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub fn report(&self, done_bytes: u64) -> io::Result<()> {
        self.file.write_all_at(&done_bytes.to_le_bytes(), 0)
    }
}

impl Drop for DownloadLock {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "failed to remove the lock of a download");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::progress::ProgressTracker;

    #[tokio::test(start_paused = true)]
    async fn a_frozen_holder_loses_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("layer");
        let progress = ProgressTracker::default();
        let layers = progress.start([10].into_iter());
        let frozen = DownloadLock::acquire(&path, &layers[0]).await.unwrap();
        frozen.report(7).unwrap();
        let started = Instant::now();
        let _taken = DownloadLock::acquire(&path, &layers[0]).await.unwrap();
        assert_eq!(started.elapsed().as_secs(), MAX_WAIT_WITHOUT_PROGRESS.as_secs());
        assert_eq!(progress.get().unwrap().done_bytes, 7);
    }
}
