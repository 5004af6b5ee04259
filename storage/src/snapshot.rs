//! Snapshots of the state: the files of an engine's checkpoint, with checksums.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{
    engine::{Checkpoint, CheckpointFile, EngineError},
    fail_point,
    model::Revision,
    store::StoreError,
};

/// Checksums are computed over chunks of this size.
const CHUNK_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotFile {
    /// Unique within the snapshot; no path separators.
    pub name: String,
    pub size_bytes: u64,
    pub sha256: [u8; 32],
}

/// The content of a snapshot, with checksums to verify that it arrived completely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotManifest {
    pub files: Vec<SnapshotFile>,
    /// Consensus's record of the last applied batch.
    pub applied: Option<Bytes>,
    pub revision: Revision,
    /// The rolling hash at `revision`.
    pub hash: u64,
}

/// A snapshot to read. It does not change. Dropping it deletes its files.
pub struct SnapshotSource {
    checkpoint: Box<dyn Checkpoint>,
    manifest: SnapshotManifest,
    keys: u64,
    identity: Option<String>,
}

impl SnapshotSource {
    pub(crate) fn new(
        checkpoint: Box<dyn Checkpoint>,
        applied: Option<Bytes>,
        (revision, hash): (Revision, u64),
        keys: u64,
        identity: Option<String>,
    ) -> Result<Self, EngineError> {
        let files = checkpoint
            .files()
            .iter()
            .map(|file| {
                let sha256 = digest(file, |offset, length| checkpoint.read_at(&file.name, offset, length))?;
                fail_point!("snapshot/file/after");
                Ok(SnapshotFile { name: file.name.clone(), size_bytes: file.size_bytes, sha256 })
            })
            .collect::<Result<_, EngineError>>()?;
        fail_point!("snapshot/manifest/after");
        Ok(Self { checkpoint, manifest: SnapshotManifest { files, applied, revision, hash }, keys, identity })
    }

    pub fn manifest(&self) -> &SnapshotManifest {
        &self.manifest
    }

    pub fn files(&self) -> &[SnapshotFile] {
        &self.manifest.files
    }

    /// Looks for damage on this member's disk. The manifest cannot show it, because its checksums are those of the files as they
    /// are now.
    ///
    /// # Errors
    /// [`EngineError::Corruption`]
    pub fn verify(&self) -> Result<(), EngineError> {
        self.checkpoint.verify()
    }

    /// The number of keys.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// The owner of the state, as given to [`crate::format::claim`].
    pub fn identity(&self) -> Option<&str> {
        self.identity.as_deref()
    }

    /// Reads `length` bytes of a file from `offset`, or fewer at its end.
    pub fn read_at(&self, file: &str, offset: u64, length: usize) -> Result<Bytes, StoreError> {
        Ok(self.checkpoint.read_at(file, offset, length)?)
    }
}

pub(crate) fn digest(
    file: &CheckpointFile,
    read_at: impl Fn(u64, usize) -> Result<Bytes, EngineError>,
) -> Result<[u8; 32], EngineError> {
    let mut hasher = Sha256::new();
    let mut offset = 0;
    while offset < file.size_bytes {
        let chunk = read_at(offset, CHUNK_BYTES)?;
        if chunk.is_empty() {
            return Err(EngineError::Corruption(format!("snapshot file {} is shorter than it should be", file.name)));
        }
        offset += chunk.len() as u64;
        hasher.update(&chunk);
    }
    Ok(hasher.finalize().into())
}
