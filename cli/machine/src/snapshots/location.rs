//! Where scheduled snapshots go.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use trireme_system::spawn_blocking;
use trireme_transport::certificates::create_private_dir;

use super::bucket::{Bucket, S3Settings};
use crate::{master_data::UPLOAD_FILE, services::remove};

pub(super) const S3_SCHEME: &str = "s3://";

pub enum SnapshotLocation {
    Directory(PathBuf),
    Bucket(Box<Bucket>),
}

impl SnapshotLocation {
    /// `text` is a directory, or `s3://BUCKET/PREFIX`. Sends no request.
    ///
    /// # Errors
    /// When `text` is neither, or the settings do not fit it.
    pub fn parse(text: &str, s3: S3Settings) -> Result<Self> {
        let Some(path) = text.strip_prefix(S3_SCHEME) else {
            ensure!(Path::new(text).is_absolute(), "expected an absolute path, or s3://BUCKET/FOLDER");
            ensure!(s3.endpoint.is_none(), "with --snapshot-s3-endpoint, expected s3://BUCKET/FOLDER");
            return Ok(SnapshotLocation::Directory(text.into()));
        };
        Ok(SnapshotLocation::Bucket(Box::new(Bucket::new(path, s3)?)))
    }

    pub(super) async fn list(&self) -> Result<Vec<String>> {
        match self {
            SnapshotLocation::Directory(dir) => {
                create_private_dir(dir)?;
                let entries = std::fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?;
                entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
            }
            SnapshotLocation::Bucket(bucket) => bucket.list().await,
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
            SnapshotLocation::Directory(dir) => dir.join(name),
            SnapshotLocation::Bucket(_) => scratch.join(UPLOAD_FILE),
        };
        let target = file.clone();
        spawn_blocking(move || write(&target)).await??;
        let SnapshotLocation::Bucket(bucket) = self else { return Ok(()) };
        let uploaded = bucket.put(name, &file).await;
        remove(&file).and(uploaded)
    }

    pub(super) async fn delete(&self, name: &str) -> Result<()> {
        match self {
            SnapshotLocation::Directory(dir) => remove(dir.join(name)),
            SnapshotLocation::Bucket(bucket) => bucket.delete(name).await,
        }
    }
}
