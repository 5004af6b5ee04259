//! Installs a received snapshot as the state.

use std::collections::HashMap;

use sha2::{Digest, Sha256};

use super::{StateMachine, load};
use crate::{
    engine::{CheckpointFile, EngineError, Stage},
    fail_point, format,
    format_number::Purpose,
    recent_values::RecentValues,
    snapshot::{SnapshotManifest, digest},
    store::StoreError,
};

impl StateMachine {
    /// Starts to receive a snapshot that will replace the state.
    pub fn begin_install(&self) -> Result<SnapshotSink, StoreError> {
        Ok(SnapshotSink::new(self.clone(), self.inner.engine.stage()?))
    }

    /// Replaces the state with the staged files if they match `manifest`. Watchers continue in the new history.
    fn install(&self, stage: &mut dyn Stage, manifest: &SnapshotManifest) -> Result<(), StoreError> {
        let mut writer = self.writer()?;
        *self.inner.recent.write() = RecentValues::default();
        let mut loaded = None;
        fail_point!("snapshot/install/before");
        stage.commit(&mut |view| {
            if !format::check(view, Purpose::State)? {
                return Err(EngineError::Corruption("the snapshot contains no state".into()));
            }
            let published = load(view)?;
            let found = (published.head.revision, published.head.hash, &published.applied);
            if found != (manifest.revision, manifest.hash, &manifest.applied) {
                return Err(EngineError::Corruption("the snapshot does not match its manifest".into()));
            }
            loaded = Some(published);
            Ok(())
        })?;
        let published = loaded.ok_or_else(|| StoreError::Failed("the engine did not validate the snapshot".into()))?;
        writer.unconfirmed = None;
        let head = published.head;
        *self.inner.published.write() = published;
        self.inner.hub.reset(head.revision);
        self.inner.engine.discard_below(head.compacted.0);
        Ok(())
    }
}

/// The checksum of the first bytes of a file.
#[derive(Default)]
struct PartialDigest {
    bytes: u64,
    hasher: Sha256,
}

impl PartialDigest {
    /// Adds the bytes at `offset`. `None` if they are not the next ones.
    fn extended(mut self, offset: u64, bytes: &[u8]) -> Option<Self> {
        if offset != self.bytes {
            return None;
        }
        self.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
        Some(self)
    }
}

/// A snapshot that is being received. Dropping it before [`SnapshotSink::finish`] deletes the received files.
pub struct SnapshotSink {
    machine: StateMachine,
    stage: Box<dyn Stage>,
    /// Checksums of the received data, by file. `None` for a file that was not written in order, which must be read again.
    digests: HashMap<String, Option<PartialDigest>>,
    /// The staged files matched the manifest. Do not check again: a failed attempt to open them may have changed them.
    is_verified: bool,
}

impl SnapshotSink {
    fn new(machine: StateMachine, stage: Box<dyn Stage>) -> Self {
        Self { machine, stage, digests: HashMap::new(), is_verified: false }
    }

    /// Writes a chunk of a file. Chunks can arrive in any order, and more than once.
    pub fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.stage.write_at(file, offset, bytes)?;
        let digest = self.digests.entry(file.to_owned()).or_insert_with(|| Some(PartialDigest::default()));
        *digest = digest.take().and_then(|digest| digest.extended(offset, bytes));
        Ok(())
    }

    /// The files received so far, with their sizes.
    pub fn received(&self) -> Result<Vec<CheckpointFile>, StoreError> {
        Ok(self.stage.files()?)
    }

    /// Compares the files with `manifest` and makes them durable, so that [`SnapshotSink::finish`] is fast.
    ///
    /// # Errors
    /// [`EngineError::Corruption`] if they do not match the manifest.
    pub fn verify(&mut self, manifest: &SnapshotManifest) -> Result<(), EngineError> {
        if self.is_verified {
            return Ok(());
        }
        let staged = self.stage.files()?;
        for file in &manifest.files {
            let Some(found) = staged.iter().find(|found| found.name == file.name) else {
                return Err(EngineError::Corruption(format!("snapshot file {} has not arrived", file.name)));
            };
            if found.size_bytes != file.size_bytes {
                let found = found.size_bytes;
                let expected = file.size_bytes;
                return Err(EngineError::Corruption(format!(
                    "snapshot file {} has {found} bytes instead of {expected}",
                    file.name
                )));
            }
            if self.digest(found)? != file.sha256 {
                return Err(EngineError::Corruption(format!("the checksum of snapshot file {} is wrong", file.name)));
            }
        }
        if let Some(stray) = staged.iter().find(|found| manifest.files.iter().all(|file| file.name != found.name)) {
            return Err(EngineError::Corruption(format!("snapshot file {} is not in the manifest", stray.name)));
        }
        self.stage.sync()?;
        self.is_verified = true;
        Ok(())
    }

    fn digest(&self, file: &CheckpointFile) -> Result<[u8; 32], EngineError> {
        match self.digests.get(&file.name) {
            Some(Some(known)) if known.bytes == file.size_bytes => Ok(known.hasher.clone().finalize().into()),
            _ => digest(file, |offset, length| self.stage.read_at(&file.name, offset, length)),
        }
    }

    /// Verifies the files, replaces the state with them in one step, and loads it. After an error the state is unchanged. After
    /// [`StoreError::NoSpace`], the caller can try again.
    pub fn finish(&mut self, manifest: &SnapshotManifest) -> Result<(), StoreError> {
        self.verify(manifest)?;
        self.machine.install(self.stage.as_mut(), manifest)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::{
        command::{ApplyBatch, ApplyEntry, Command},
        engine::{Engine, View, memory::MemoryEngine},
        model::{Operation, Term, Transaction},
    };

    /// A stage whose files cannot be read.
    struct WriteOnly(Box<dyn Stage>);

    impl Stage for WriteOnly {
        fn write_at(&mut self, file: &str, offset: u64, bytes: &[u8]) -> Result<(), EngineError> {
            self.0.write_at(file, offset, bytes)
        }

        fn files(&self) -> Result<Vec<CheckpointFile>, EngineError> {
            self.0.files()
        }

        fn read_at(&self, file: &str, _: u64, _: usize) -> Result<Bytes, EngineError> {
            Err(EngineError::Corruption(format!("{file} was read again")))
        }

        fn commit(&mut self, validate: &mut dyn FnMut(&dyn View) -> Result<(), EngineError>) -> Result<(), EngineError> {
            self.0.commit(validate)
        }
    }

    #[test]
    fn files_that_arrive_in_order_are_not_read_again() {
        let from = StateMachine::open(Arc::new(MemoryEngine::new())).unwrap();
        let put = Transaction { success: vec![Operation::put("key", "x".repeat(1000))], ..Transaction::default() };
        let entries = vec![ApplyEntry { term: Term(1), commands: vec![Command::Transact(put)] }];
        from.apply(&ApplyBatch { entries, applied: Bytes::from_static(b"opaque") }).unwrap();
        let source = from.begin_snapshot().unwrap();
        let install = |offsets: [u64; 2]| {
            let engine = MemoryEngine::new();
            let to = StateMachine::open(Arc::new(engine.clone())).unwrap();
            let mut sink = SnapshotSink::new(to.clone(), Box::new(WriteOnly(engine.stage().unwrap())));
            for file in source.files() {
                for offset in offsets {
                    let length = if offset == 0 { 500 } else { usize::MAX >> 1 };
                    sink.write_at(&file.name, offset, &source.read_at(&file.name, offset, length).unwrap()).unwrap();
                }
            }
            sink.finish(source.manifest()).map(|()| to.hash())
        };
        assert_eq!(install([0, 500]), Ok(from.hash()));
        assert!(matches!(install([500, 0]), Err(StoreError::Failed(_))), "files written in another order must be read again");
    }
}
