//! The segment that is written to.

use std::{
    fs::File,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use super::{
    dir::{self, Segment},
    frame::{FramePosition, HEADER_BYTES, Header},
    replay::Tail,
};
use crate::{
    engine::{Durability, EngineError, files::io_error},
    fail_point,
    format_number::Purpose,
};

pub(super) struct NewestSegment {
    segment: Segment,
    path: PathBuf,
    file: File,
    /// This many bytes after the last frame may be left of a failed or torn write.
    leftover_bytes: usize,
    /// The offsets and headers of unsynced frames, in tests where a kill must lose these frames.
    withheld_headers: Vec<(usize, [u8; HEADER_BYTES])>,
}

impl NewestSegment {
    /// `file` must have only zeros after the segment's frames.
    pub fn new(root: &Path, segment: Segment, file: File) -> Self {
        Self { segment, path: dir::segment_path(root, segment.number), file, leftover_bytes: 0, withheld_headers: Vec::new() }
    }

    /// Opens the segment that an earlier process wrote to. Makes its last frame durable, and erases a torn one.
    pub fn resume(root: &Path, segment: Segment, tail: &Tail) -> Result<Self, EngineError> {
        let path = dir::segment_path(root, segment.number);
        let file = File::options().write(true).open(&path).map_err(io_error("cannot open", &path))?;
        let mut newest = Self::new(root, segment, file);
        // If the sync of this frame has failed, the kernel shows it but no longer writes it. So a sync alone is not enough.
        newest.write_at(&tail.last_frame, tail.end - tail.last_frame.len())?;
        newest.sync()?;
        if tail.is_torn {
            newest.leftover_bytes = newest.free_bytes();
            newest.erase_leftover()?;
            tracing::warn!(file = %path.display(), offset = tail.end, "discarded a write that a power cut had interrupted");
        }
        Ok(newest)
    }

    pub fn segment(&self) -> Segment {
        self.segment
    }

    pub fn free_bytes(&self) -> usize {
        self.segment.size_bytes - self.segment.used_bytes
    }

    /// Writes a frame with its header, and syncs it.
    ///
    /// That includes [`Durability::NoSync`], because several unsynced frames could be torn in ways that look like damage.
    pub fn append(&mut self, frame: &mut [u8], header: &Header, durability: Durability) -> Result<FramePosition, EngineError> {
        assert!(frame.len() <= self.free_bytes(), "a segment never grows");
        self.erase_leftover()?;
        let position = FramePosition { segment: self.segment.number, offset: self.segment.used_bytes };
        self.leftover_bytes = frame.len();
        if durability == Durability::NoSync && fail_point::kills_are_power_cuts(Purpose::Log) {
            frame[..HEADER_BYTES].fill(0);
            self.write_at(frame, position.offset)?;
            self.withheld_headers.push((position.offset, header.encode(position)));
        } else {
            fail_point!("engine/sync/before");
            self.write_withheld_headers()?;
            frame[..HEADER_BYTES].copy_from_slice(&header.encode(position));
            self.write_at(frame, position.offset)?;
            self.sync()?;
        }
        self.leftover_bytes = 0;
        self.segment.used_bytes += frame.len();
        Ok(position)
    }

    /// Afterwards, all frames are durable.
    pub fn write_withheld_headers(&mut self) -> Result<(), EngineError> {
        if self.withheld_headers.is_empty() {
            return Ok(());
        }
        for (offset, header) in &self.withheld_headers {
            self.write_at(header, *offset)?;
        }
        self.sync()?;
        self.withheld_headers.clear();
        Ok(())
    }

    /// On a file system that copies on write, even a write or a sync inside the file can find no space. The next frame then
    /// needs zeros again. This writes every byte of the failed frame once more, so no later sync stands in for the failed one.
    fn erase_leftover(&mut self) -> Result<(), EngineError> {
        if self.leftover_bytes > 0 {
            self.write_at(&vec![0; self.leftover_bytes], self.segment.used_bytes)?;
            self.sync()?;
            self.leftover_bytes = 0;
        }
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: usize) -> Result<(), EngineError> {
        self.file.write_all_at(bytes, offset as u64).map_err(io_error("cannot write", &self.path))
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.file.sync_data().map_err(io_error("cannot sync", &self.path))
    }
}
