//! What the log keeps in memory: the rows of the key space `meta`, and where each row of the key space `log` is on disk.

use std::{
    collections::BTreeMap,
    fs::File,
    ops::{Bound, Range},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use bytes::Bytes;

use super::{
    dir,
    frame::{self, Change, FramePosition, Header},
};
use crate::engine::{EngineError, Keyspace, Span, View, Visit, files::io_error};

/// A frame on disk.
#[derive(Clone, Copy, PartialEq, Eq)]
struct StoredFrame {
    position: FramePosition,
    length: usize,
    body_checksum: u32,
}

struct StoredValue {
    frame: StoredFrame,
    /// A range of the frame.
    range: Range<usize>,
}

pub(super) struct Index {
    root: PathBuf,
    meta: BTreeMap<Bytes, Bytes>,
    log: BTreeMap<Bytes, StoredValue>,
    /// The first wrong checksum that a read has met.
    damage: OnceLock<EngineError>,
}

impl Index {
    pub fn new(root: &Path, meta: BTreeMap<Bytes, Bytes>) -> Self {
        Self { root: root.to_owned(), meta, log: BTreeMap::new(), damage: OnceLock::new() }
    }

    pub fn meta(&self) -> &BTreeMap<Bytes, Bytes> {
        &self.meta
    }

    /// The oldest segment that has a row of the key space `log`.
    pub fn oldest_segment(&self) -> Option<u64> {
        self.log.values().map(|value| value.frame.position.segment).min()
    }

    /// Fails once a read has found damage.
    pub fn check(&self) -> Result<(), EngineError> {
        self.damage.get().cloned().map_or(Ok(()), Err)
    }

    /// Applies the changes of the frame that is stored at `position`.
    pub fn apply(&mut self, bytes: &[u8], header: &Header, position: FramePosition) -> Result<(), EngineError> {
        let frame = StoredFrame { position, length: bytes.len(), body_checksum: header.body_checksum() };
        for (keyspace, change) in frame::changes(bytes).ok_or_else(|| self.damage_at(position))? {
            if keyspace == Keyspace::Meta {
                apply_change(&mut self.meta, change, |range| Bytes::copy_from_slice(&bytes[range]));
            } else {
                apply_change(&mut self.log, change, |range| StoredValue { frame, range });
            }
        }
        Ok(())
    }

    pub fn damage_at(&self, position: FramePosition) -> EngineError {
        dir::damage(&dir::segment_path(&self.root, position.segment), &format!("is damaged at byte {}", position.offset))
    }

    /// Reads are rare, so no file stays open for them.
    fn read_frame(&self, frame: StoredFrame) -> Result<Vec<u8>, EngineError> {
        let path = dir::segment_path(&self.root, frame.position.segment);
        let mut bytes = vec![0; frame.length];
        let read = File::open(&path).and_then(|file| file.read_exact_at(&mut bytes, frame.position.offset as u64));
        read.map_err(io_error("cannot read", &path))?;
        if frame::body_checksum(&bytes) != frame.body_checksum {
            return Err(self.damage.get_or_init(|| self.damage_at(frame.position)).clone());
        }
        Ok(bytes)
    }

    fn scan_log(&self, span: Span<'_>, visit: &mut Visit<'_>) -> Result<(), EngineError> {
        let mut loaded = None;
        let mut bytes = Vec::new();
        for (key, value) in rows_in(&self.log, span) {
            if loaded != Some(value.frame) {
                bytes = self.read_frame(value.frame)?;
                loaded = Some(value.frame);
            }
            if visit(key, &bytes[value.range.clone()]).is_break() {
                break;
            }
        }
        Ok(())
    }
}

fn apply_change<V>(rows: &mut BTreeMap<Bytes, V>, change: Change<'_>, stored: impl FnOnce(Range<usize>) -> V) {
    match change {
        Change::Put { key, value } => drop(rows.insert(Bytes::copy_from_slice(key), stored(value))),
        Change::Delete { key } => drop(rows.remove(key)),
        Change::DeleteRange { start, end } => rows.retain(|key, _| !(start..end).contains(&&key[..])),
    }
}

fn rows_in<'a, V>(rows: &'a BTreeMap<Bytes, V>, span: Span<'a>) -> impl Iterator<Item = (&'a Bytes, &'a V)> {
    let from_start = rows.range::<[u8], _>((Bound::Included(span.start), Bound::Unbounded));
    from_start.take_while(move |(key, _)| span.end.is_empty() || key[..] < *span.end)
}

impl View for Index {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        match keyspace {
            Keyspace::Meta => Ok(self.meta.get(key).cloned()),
            Keyspace::Log => {
                let Some(value) = self.log.get(key) else { return Ok(None) };
                Ok(Some(Bytes::from(self.read_frame(value.frame)?).slice(value.range.clone())))
            }
            other => Err(frame::unsupported_keyspace(other)),
        }
    }

    fn scan(&self, keyspace: Keyspace, span: Span<'_>, visit: &mut Visit<'_>) -> Result<(), EngineError> {
        match keyspace {
            Keyspace::Meta => {
                for (key, value) in rows_in(&self.meta, span) {
                    if visit(key, value).is_break() {
                        break;
                    }
                }
                Ok(())
            }
            Keyspace::Log => self.scan_log(span, visit),
            other => Err(frame::unsupported_keyspace(other)),
        }
    }
}
