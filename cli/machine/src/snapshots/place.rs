//! Where scheduled snapshots go.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use trireme_system::spawn_blocking;
use trireme_transport::certificates::create_private_folder;

use super::bucket::Bucket;
use crate::services::remove;

/// In the master's data directory: a snapshot that waits for its upload.
pub(crate) const UPLOAD_FILE: &str = "upload.snapshot";

pub enum Place {
    Folder(PathBuf),
    Bucket(Box<Bucket>),
}

impl Place {
    pub(super) async fn list(&self) -> Result<Vec<String>> {
        match self {
            Place::Folder(folder) => {
                create_private_folder(folder)?;
                let entries = std::fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
                entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
            }
            Place::Bucket(bucket) => bucket.list().await,
        }
    }

    /// `write` creates the file at the path that it gets, and may block. For a bucket, that is in `scratch`.
    pub(super) async fn save(
        &self,
        name: &str,
        scratch: &Path,
        write: impl FnOnce(&Path) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let file = match self {
            Place::Folder(folder) => folder.join(name),
            Place::Bucket(_) => scratch.join(UPLOAD_FILE),
        };
        let target = file.clone();
        spawn_blocking(move || write(&target)).await??;
        let Place::Bucket(bucket) = self else { return Ok(()) };
        let uploaded = bucket.put(name, &file).await;
        remove(&file).and(uploaded)
    }

    pub(super) async fn delete(&self, name: &str) -> Result<()> {
        match self {
            Place::Folder(folder) => remove(folder.join(name)),
            Place::Bucket(bucket) => bucket.delete(name).await,
        }
    }
}
