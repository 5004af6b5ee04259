//! The file format of a snapshot: one stream of bytes that can be stored and copied.
//!
//! ```text
//! "TRIREMESNAPSHOT\n" | length of the description (8 bytes, big-endian) | description, an encoded record
//!     | the files, in the manifest's order | zeros up to a multiple of 512 bytes | SHA-256 of everything before (32 bytes)
//! ```
//!
//! The padding and the checksum at the end are the same as in etcd's snapshots, because etcd's tools check for them.

use std::io::Read;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{
    codec,
    codec::CodecError,
    format_number::FORMAT,
    model::Revision,
    snapshot::{SnapshotManifest, SnapshotSource},
    store::StoreError,
};

const MAGIC: &[u8; 16] = b"TRIREMESNAPSHOT\n";
const BLOCK_BYTES: u64 = 512;
const CHECKSUM_BYTES: usize = 32;
/// The stream is read in chunks of this size.
const CHUNK_BYTES: usize = 1 << 16;

/// etcd's snapshots are bolt files, which have this number in their first page.
const BOLT_MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();
const BOLT_MAGIC_OFFSET: usize = 16;

/// The metadata of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The format of the rows.
    pub format: u32,
    /// The id of the cluster, as given to [`crate::format::claim`].
    pub cluster: Option<String>,
    pub keys: u64,
    /// When the snapshot was taken, in Unix milliseconds.
    pub saved_at_ms: Option<u64>,
    pub manifest: SnapshotManifest,
}

/// Why a snapshot cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum PortableError {
    #[error("this is not a Trireme snapshot")]
    NotSnapshot,
    #[error("this is an etcd snapshot, not a Trireme snapshot")]
    EtcdSnapshot,
    #[error("the snapshot was taken by a newer version of trireme: its format is {found}, this version knows up to {FORMAT}")]
    NewerFormat { found: u32 },
    #[error("the snapshot is cut off")]
    Truncated,
    #[error("the snapshot is damaged: its checksum is wrong")]
    Checksum,
    #[error("the snapshot is followed by something else")]
    TooLong,
    #[error("the snapshot cannot be read: {0}")]
    Manifest(#[from] CodecError),
    #[error("the snapshot cannot be read: {0}")]
    Io(std::io::Error),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The next part of a stream that is being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Header,
    File { number: usize, offset: u64 },
    End,
    Done,
}

/// A snapshot that is being written as a stream. Later changes of the state do not affect it.
pub struct PortableSnapshot {
    source: SnapshotSource,
    /// The magic bytes and the description.
    header: Bytes,
    hasher: Sha256,
    position: Position,
}

impl PortableSnapshot {
    pub fn new(source: SnapshotSource) -> Result<Self, StoreError> {
        Self::taken_at(source, None)
    }

    /// As [`PortableSnapshot::new`], with the time when the snapshot was taken, in Unix milliseconds.
    pub fn taken_at(source: SnapshotSource, saved_at_ms: Option<u64>) -> Result<Self, StoreError> {
        let description = Description {
            format: FORMAT,
            cluster: source.identity().map(str::to_owned),
            keys: source.keys(),
            saved_at_ms,
            manifest: source.manifest().clone(),
        };
        let record = codec::encode(&description).map_err(|error| StoreError::Failed(error.to_string()))?;
        let mut header = BytesMut::with_capacity(MAGIC.len() + 8 + record.len());
        header.put_slice(MAGIC);
        header.put_u64(record.len() as u64);
        header.put_slice(&record);
        Ok(Self { source, header: header.freeze(), hasher: Sha256::new(), position: Position::Header })
    }

    /// The revision of the snapshot's state.
    pub fn revision(&self) -> Revision {
        self.source.manifest().revision
    }

    /// The size of the header and the files.
    fn content_bytes(&self) -> u64 {
        self.header.len() as u64 + self.source.files().iter().map(|file| file.size_bytes).sum::<u64>()
    }

    /// The size of the whole stream.
    pub fn size_bytes(&self) -> u64 {
        self.content_bytes().next_multiple_of(BLOCK_BYTES) + CHECKSUM_BYTES as u64
    }

    /// Returns the next chunk of about `length` bytes; `None` at the end. Blocks.
    pub fn read(&mut self, length: usize) -> Result<Option<Bytes>, StoreError> {
        let length = length.max(1);
        loop {
            match self.position {
                Position::Header => {
                    self.position = Position::File { number: 0, offset: 0 };
                    self.hasher.update(&self.header);
                    return Ok(Some(self.header.clone()));
                }
                Position::File { number, offset } => {
                    let Some(file) = self.source.files().get(number) else {
                        self.position = Position::End;
                        continue;
                    };
                    if offset == file.size_bytes {
                        self.position = Position::File { number: number + 1, offset: 0 };
                        continue;
                    }
                    let chunk = self.source.read_at(&file.name, offset, length)?;
                    if chunk.is_empty() {
                        return Err(StoreError::Failed(format!("snapshot file {} is shorter than it should be", file.name)));
                    }
                    self.position = Position::File { number, offset: offset + chunk.len() as u64 };
                    self.hasher.update(&chunk);
                    return Ok(Some(chunk));
                }
                Position::End => {
                    self.position = Position::Done;
                    let content = self.content_bytes();
                    let padding = usize::try_from(content.next_multiple_of(BLOCK_BYTES) - content).unwrap_or(0);
                    let mut end = BytesMut::zeroed(padding);
                    self.hasher.update(&end);
                    end.put_slice(&self.hasher.finalize_reset());
                    return Ok(Some(end.freeze()));
                }
                Position::Done => return Ok(None),
            }
        }
    }
}

/// Receives a chunk of a snapshot file: the file's name, the offset of the chunk, and its bytes.
pub type ChunkReceiver<'a> = dyn FnMut(&str, u64, &[u8]) -> Result<(), StoreError> + 'a;

/// Reads a snapshot and checks it completely. Blocks.
pub fn verify(stream: &mut dyn Read) -> Result<Description, PortableError> {
    read(stream, &mut |_, _, _| Ok(()))
}

/// Reads a snapshot and passes its files to `receive` in chunks. The first chunk of each file is empty. The chunks are verified
/// only when this function has returned without an error. Blocks.
pub fn read(stream: &mut dyn Read, receive: &mut ChunkReceiver<'_>) -> Result<Description, PortableError> {
    let mut input = Input { stream, hasher: Sha256::new(), read_bytes: 0 };
    let magic: [u8; 16] = input.array().map_err(|error| match error {
        PortableError::Truncated => PortableError::NotSnapshot,
        other => other,
    })?;
    if magic != *MAGIC {
        const _: () = assert!(BOLT_MAGIC_OFFSET == MAGIC.len(), "bolt's number is the next part of the stream");
        let is_bolt = input.array::<4>().is_ok_and(|next| next == BOLT_MAGIC);
        return Err(if is_bolt { PortableError::EtcdSnapshot } else { PortableError::NotSnapshot });
    }
    let length = u64::from_be_bytes(input.array()?);
    let length = usize::try_from(length).ok().filter(|length| *length <= codec::LIMIT_BYTES).ok_or(CodecError::TooLong)?;
    let mut record = Vec::new();
    while record.len() < length {
        // Read in chunks, so that a wrong length cannot allocate more memory than the file has bytes.
        let start = record.len();
        record.resize(length.min(start + CHUNK_BYTES), 0);
        input.fill(&mut record[start..])?;
    }
    let description: Description = codec::decode(&record)?;
    if description.format > FORMAT {
        return Err(PortableError::NewerFormat { found: description.format });
    }
    let manifest = &description.manifest;
    let mut chunk = vec![0; CHUNK_BYTES];
    for file in &manifest.files {
        receive(&file.name, 0, &[])?;
        let mut offset = 0;
        while offset < file.size_bytes {
            let length = usize::try_from(file.size_bytes - offset).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
            input.fill(&mut chunk[..length])?;
            receive(&file.name, offset, &chunk[..length])?;
            offset += length as u64;
        }
    }
    let padding = usize::try_from(input.read_bytes.next_multiple_of(BLOCK_BYTES) - input.read_bytes).unwrap_or(0);
    input.fill(&mut chunk[..padding])?;
    let computed: [u8; CHECKSUM_BYTES] = input.hasher.clone().finalize().into();
    let stored: [u8; CHECKSUM_BYTES] = input.array()?;
    if computed != stored {
        return Err(PortableError::Checksum);
    }
    if input.stream.read(&mut chunk[..1]).map_err(PortableError::Io)? > 0 {
        return Err(PortableError::TooLong);
    }
    Ok(description)
}

/// A stream that is being read, and its checksum so far.
struct Input<'a> {
    stream: &'a mut dyn Read,
    hasher: Sha256,
    read_bytes: u64,
}

impl Input<'_> {
    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), PortableError> {
        self.stream.read_exact(buffer).map_err(|error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => PortableError::Truncated,
            _ => PortableError::Io(error),
        })?;
        self.hasher.update(&*buffer);
        self.read_bytes += buffer.len() as u64;
        Ok(())
    }

    fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], PortableError> {
        let mut array = [0; LENGTH];
        self.fill(&mut array)?;
        Ok(array)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        command::Command,
        local::LocalStore,
        model::{Operation, Transaction},
    };

    fn written() -> (LocalStore, Vec<u8>) {
        let store = LocalStore::in_memory().unwrap();
        for number in 0..100 {
            let put = Operation::put(format!("key-{number}"), vec![number; 1000]);
            store.apply(Command::Transact(Transaction { success: vec![put], ..Transaction::default() })).unwrap();
        }
        let mut snapshot = PortableSnapshot::new(store.state_machine().begin_snapshot().unwrap()).unwrap();
        let size = snapshot.size_bytes();
        let mut bytes = Vec::new();
        while let Some(chunk) = snapshot.read(1000).unwrap() {
            bytes.extend_from_slice(&chunk);
        }
        assert_eq!(bytes.len() as u64, size);
        assert_eq!(bytes.len() % 512, 32, "etcd's tools detect the checksum by this size");
        (store, bytes)
    }

    #[test]
    fn a_snapshot_can_be_installed_in_another_store() {
        let (store, bytes) = written();
        let other = LocalStore::in_memory().unwrap();
        let mut sink = other.state_machine().begin_install().unwrap();
        let description = read(&mut bytes.as_slice(), &mut |file, offset, chunk| sink.write_at(file, offset, chunk)).unwrap();
        sink.finish(&description.manifest).unwrap();
        assert_eq!(other.state_machine().hash(), store.state_machine().hash());
    }

    #[test]
    fn truncated_damaged_and_foreign_files_are_rejected() {
        let (_, bytes) = written();
        let refused = |bytes: &[u8]| verify(&mut &*bytes).unwrap_err();
        for length in [0, 10, 16, 20, 100, bytes.len() / 2, bytes.len() - 33, bytes.len() - 1] {
            let error = refused(&bytes[..length]);
            assert!(matches!(error, PortableError::Truncated | PortableError::NotSnapshot), "{length}: {error}");
        }
        for position in (0..bytes.len()).step_by(997).chain([0, 17, 23, bytes.len() - 1]) {
            let mut flipped = bytes.clone();
            flipped[position] ^= 1;
            refused(&flipped);
        }
        assert!(matches!(refused(&[&bytes[..], b"x"].concat()), PortableError::TooLong));
        assert!(matches!(refused(b"something else, and longer than the magic"), PortableError::NotSnapshot));
        let bolt = [&[0; 16][..], &[0xED, 0xDA, 0x0C, 0xED], &[0; 100]].concat();
        assert!(matches!(refused(&bolt), PortableError::EtcdSnapshot));
    }

    #[test]
    fn verifying_a_snapshot_returns_its_description() {
        let (store, bytes) = written();
        let description = verify(&mut bytes.as_slice()).unwrap();
        assert_eq!((description.keys, description.cluster, description.saved_at_ms), (100, None, None));
        assert_eq!((description.manifest.revision, description.manifest.hash), store.state_machine().hash());
    }

    #[test]
    fn a_newer_format_is_rejected() {
        let manifest = SnapshotManifest { files: Vec::new(), applied: None, revision: Revision(1), hash: 2 };
        let newer = Description { format: FORMAT + 1, cluster: None, keys: 0, saved_at_ms: None, manifest };
        let record = codec::encode(&newer).unwrap();
        let bytes = [&MAGIC[..], &(record.len() as u64).to_be_bytes(), &record].concat();
        assert!(matches!(verify(&mut bytes.as_slice()), Err(PortableError::NewerFormat { found }) if found == FORMAT + 1));
    }
}
