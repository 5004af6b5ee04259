//! Reads and checks all segments, and builds the index from them. Changes nothing.

use std::path::Path;

use super::{
    dir::{self, Lock, Manifest, Segment},
    frame::{self, Found, FramePosition},
    index::Index,
};
use crate::engine::{EngineError, View, files};

/// The log as it is on disk.
pub(super) struct Replayed {
    pub index: Index,
    pub closed: Vec<Segment>,
    pub newest: Segment,
    pub tail: Tail,
}

/// How the frames of a segment end.
pub(super) struct Tail {
    /// The last complete frame. Empty if there is none.
    pub last_frame: Vec<u8>,
    /// Where it ends.
    pub end: usize,
    /// Whether a torn frame follows.
    pub is_torn: bool,
}

/// # Errors
/// [`EngineError::Corruption`] if a file is missing or shortened, or if a complete frame is damaged.
pub(super) fn replay(root: &Path) -> Result<Replayed, EngineError> {
    let Manifest { closed, newest, meta } = Manifest::read(root)?;
    // The frames may repeat older changes of these rows, but then also all later ones.
    let mut index = Index::new(root, meta);
    for segment in &closed {
        let bytes = read_segment(root, segment)?;
        apply_frames(&mut index, segment, &bytes[..segment.used_bytes.min(bytes.len())])?;
    }
    let tail = apply_frames(&mut index, &newest, &read_segment(root, &newest)?)?;
    Ok(Replayed { index, closed, newest: Segment { used_bytes: tail.end, ..newest }, tail })
}

fn read_segment(root: &Path, segment: &Segment) -> Result<Vec<u8>, EngineError> {
    let path = dir::segment_path(root, segment.number);
    let bytes = files::read_file(&path)?.ok_or_else(|| dir::damage(&path, "is missing"))?;
    if bytes.len() != segment.size_bytes {
        return Err(dir::damage(&path, &format!("has {} bytes, and not {}", bytes.len(), segment.size_bytes)));
    }
    Ok(bytes)
}

fn apply_frames(index: &mut Index, segment: &Segment, bytes: &[u8]) -> Result<Tail, EngineError> {
    let mut position = FramePosition { segment: segment.number, offset: 0 };
    let mut last_frame: &[u8] = &[];
    let is_torn = loop {
        match frame::find(bytes, position) {
            Found::Frame(frame, header) => {
                index.apply(frame, &header, position)?;
                position.offset += frame.len();
                last_frame = frame;
            }
            Found::End => break false,
            Found::Torn => break true,
            Found::Damage => return Err(index.damage_at(position)),
        }
    };
    // The frames that the manifest knows of were synced.
    if position.offset < segment.used_bytes {
        return Err(index.damage_at(position));
    }
    Ok(Tail { last_frame: last_frame.to_vec(), end: position.offset, is_torn })
}

/// The segments of a stopped master, opened for reading.
pub(crate) struct SegmentReader {
    replayed: Replayed,
    _lock: Option<Lock>,
}

impl SegmentReader {
    pub fn open(root: &Path) -> Result<Self, EngineError> {
        let lock = Lock::for_reading(root)?;
        Ok(Self { replayed: replay(root)?, _lock: lock })
    }

    pub fn view(&self) -> &dyn View {
        &self.replayed.index
    }

    pub fn has_torn_write(&self) -> bool {
        self.replayed.tail.is_torn
    }

    /// The total size of the segments in a directory.
    pub fn size_bytes(root: &Path) -> u64 {
        dir::size_bytes(root)
    }
}
