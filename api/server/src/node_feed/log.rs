//! The encoded batches that all readers share, and the position of one reader in them.
//!
//! Changes are appended. When the log has doubled, it is compacted to the newest row of each object. So a new reader gets at most
//! twice the cluster's size, and a slow one skips versions.

use std::sync::Arc;

use bytes::Bytes;
use trireme_transport::node_feed::{Batch, Frame, Row};

use super::rows::Rows;

#[derive(Clone, Copy, Debug)]
pub struct LogLimits {
    /// The size of a batch before compression. It is larger if one revision needs that.
    pub batch_bytes: usize,
    /// A smaller log is not compacted.
    pub small_bytes: usize,
    /// How many deletions a compaction keeps. A reader that has missed older ones gets all objects again.
    pub deletions: usize,
}

#[derive(Default)]
pub struct Log {
    /// Each with the revision of its last row.
    frames: Vec<(u64, Bytes)>,
    size_bytes: usize,
    compacted_bytes: usize,
    floor: u64,
    head: u64,
}

/// The rows that a log lacks, or all rows for a compaction.
pub struct Missing {
    rows: Vec<Arc<Row>>,
    replaces_log: bool,
    /// The position of the readers that are up to date.
    old_head: u64,
    floor: u64,
    head: u64,
}

impl Missing {
    /// A batch ends at the old head, so that a compaction sends nothing twice to readers that are up to date.
    pub fn encode(&self, limits: LogLimits) -> Vec<(u64, Bytes)> {
        let mut frames = Vec::new();
        let mut batch = Vec::new();
        let mut size_bytes = 0;
        for (index, row) in self.rows.iter().enumerate() {
            batch.push(&**row);
            size_bytes += row.path.len() + row.projection.as_ref().map_or(0, String::len);
            let is_last = self.rows.get(index + 1).is_none_or(|next| {
                let is_full = size_bytes >= limits.batch_bytes && next.revision > row.revision;
                is_full || (row.revision..next.revision).contains(&self.old_head)
            });
            if is_last {
                frames.push((row.revision, Frame::Batch(Batch::of(&batch)).encode()));
                (batch, size_bytes) = (Vec::new(), 0);
            }
        }
        frames
    }
}

impl Log {
    pub fn missing(&self, rows: &mut Rows, limits: LogLimits) -> Missing {
        let was_refilled = rows.floor != self.floor;
        let replaces_log = was_refilled || self.size_bytes > limits.small_bytes.max(2 * self.compacted_bytes);
        if replaces_log {
            rows.forget_deletions(self.head, limits.deletions);
        }
        let after = if replaces_log { 0 } else { self.head };
        Missing { rows: rows.after(after), replaces_log, old_head: self.head, floor: rows.floor, head: rows.head }
    }

    /// `frames` are the encoded rows of `missing`. Returns the size of those that are new to the readers.
    pub fn add(&mut self, missing: &Missing, frames: Vec<(u64, Bytes)>) -> usize {
        let size_after = |revision| frames.iter().filter(|(last, _)| *last > revision).map(|(_, frame)| frame.len()).sum();
        let all_bytes: usize = size_after(0);
        let new_bytes: usize = size_after(missing.old_head);
        if missing.replaces_log {
            *self = Self { compacted_bytes: all_bytes, ..Self::default() };
        }
        self.frames.extend(frames);
        self.size_bytes += all_bytes;
        (self.floor, self.head) = (missing.floor, missing.head);
        new_bytes
    }
}

/// Where one reader is. It has every object whose newest row is not newer than `revision`.
#[derive(Debug)]
pub struct Position {
    revision: u64,
    /// The log's floor at the reader's last restart. It needs no deletion up to there. `None` before its first one.
    floor: Option<u64>,
    /// Whether it waits for [`Frame::Complete`].
    is_restarting: bool,
    /// It must not take a log that ends before this revision for complete.
    required: u64,
}

impl Position {
    /// `after` is 0 for a reader that has nothing.
    pub fn new(after: u64, required: u64) -> Self {
        Self { revision: after, floor: (after > 0).then_some(0), is_restarting: false, required }
    }

    /// The next frame for the reader; `None` if it is up to date.
    pub fn advance(&mut self, log: &Log) -> Option<Bytes> {
        if self.floor.is_none_or(|floor| log.floor > floor.max(self.revision)) {
            *self = Self { revision: 0, floor: Some(log.floor), is_restarting: true, ..*self };
            return Some(Frame::Restart.encode());
        }
        if let Some((last, frame)) = log.frames.get(log.frames.partition_point(|(last, _)| *last <= self.revision)) {
            self.revision = *last;
            return Some(frame.clone());
        }
        if !self.is_restarting || log.head < self.required {
            return None;
        }
        self.revision = log.head;
        self.is_restarting = false;
        Some(Frame::Complete(log.head).encode())
    }
}
