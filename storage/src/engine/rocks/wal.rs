//! Tells a torn last write of RocksDB's write-ahead log from damage, in a Raft log of format 1.
//!
//! RocksDB forgives a last record that is cut short, but not one of full length in which some sectors were never written. And it
//! takes a damaged length in the last block for such a cut, and drops the records after it. Neither is right for the Raft log.
//!
//! The format (RocksDB's `db/log_format.h`): blocks of 32 KiB, filled with fragments. A fragment is a masked CRC-32C (4 bytes), a
//! length (2 bytes), a type (1 byte), and data. A record is one whole fragment, or a first one and those that continue it.

use std::{
    fs::{self, OpenOptions},
    io,
    path::{Path, PathBuf},
};

use crate::engine::{EngineError, files::io_error};

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
/// A disk writes at least this much at once.
const SECTOR_BYTES: usize = 512;
/// No record of the Raft log ends with this many zeros, except one that deletes from index 0.
const UNWRITTEN_END_BYTES: usize = 16;
const CHECKSUM_MASK: u32 = 0xa282_ead8;

const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;

/// How a file ends.
#[derive(Debug, PartialEq, Eq)]
enum Ending {
    Intact,
    /// The last record, which starts at this offset, was not written completely. So it was never acknowledged.
    Torn(usize),
    /// The fragment at this offset was written completely, and has changed since.
    Damaged(usize),
}

/// A last record that was not written completely.
pub(super) struct TornRecord {
    file: PathBuf,
    offset: usize,
}

impl TornRecord {
    /// Cuts the record off its file. No process may have the database open.
    pub fn discard(&self) -> Result<(), EngineError> {
        truncate(&self.file, self.offset as u64).map_err(io_error("cannot shorten", &self.file))?;
        tracing::warn!(file = %self.file.display(), offset = self.offset, "discarded a write that a power cut had interrupted");
        Ok(())
    }
}

/// Checks the write-ahead log in the directory of a database whose writes are all synced. Changes nothing.
///
/// # Errors
/// [`EngineError::Corruption`] if a complete record is damaged.
pub(super) fn check(data: &Path) -> Result<Option<TornRecord>, EngineError> {
    let entries = match fs::read_dir(data) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        listed => listed.map_err(io_error("cannot list", data))?,
    };
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "log"));
    // The names are numbers.
    files.sort_by_key(|file| (file.as_os_str().len(), file.clone()));
    let mut torn = None;
    for file in files {
        let bytes = fs::read(&file).map_err(io_error("cannot read", &file))?;
        match ending(&bytes) {
            Ending::Intact if bytes.is_empty() => {}
            // Only the end of the newest file is ever discarded.
            Ending::Intact => torn = None,
            Ending::Torn(offset) => torn = Some(TornRecord { file, offset }),
            Ending::Damaged(offset) => {
                return Err(EngineError::Corruption(format!("{} is damaged at byte {offset}", file.display())));
            }
        }
    }
    Ok(torn)
}

fn ending(bytes: &[u8]) -> Ending {
    let mut record_start = 0;
    let mut offset = 0;
    while offset < bytes.len() {
        let left_in_block = BLOCK_BYTES - offset % BLOCK_BYTES;
        if left_in_block < HEADER_BYTES {
            offset += left_in_block;
            continue;
        }
        let Some(length) = stated_length(bytes, offset).filter(|length| is_fragment(bytes, offset, *length)) else {
            return if is_torn(bytes, offset) { Ending::Torn(record_start) } else { Ending::Damaged(offset) };
        };
        let is_continued = matches!(bytes[offset + HEADER_BYTES - 1], FIRST | MIDDLE);
        offset += HEADER_BYTES + length;
        if !is_continued {
            record_start = offset;
        }
    }
    Ending::Intact
}

fn stated_length(bytes: &[u8], offset: usize) -> Option<usize> {
    let header = bytes.get(offset..offset + HEADER_BYTES)?;
    Some(u16::from_le_bytes([header[4], header[5]]).into())
}

/// Whether the checksum at `offset` is right for a fragment with `length` bytes of data.
fn is_fragment(bytes: &[u8], offset: usize, length: usize) -> bool {
    let Some(fragment) = bytes.get(offset..offset + HEADER_BYTES + length) else { return false };
    if offset % BLOCK_BYTES + fragment.len() > BLOCK_BYTES {
        return false;
    }
    let checksum = crc32c::crc32c(&fragment[HEADER_BYTES - 1..]).rotate_right(15).wrapping_add(CHECKSUM_MASK);
    fragment[..4] == checksum.to_le_bytes()
}

fn starts_record(bytes: &[u8], offset: usize) -> bool {
    matches!(bytes.get(offset + HEADER_BYTES - 1), Some(&(WHOLE | FIRST)))
        && stated_length(bytes, offset).is_some_and(|length| is_fragment(bytes, offset, length))
}

/// Whether the invalid fragment at `offset` belongs to the last record, and lacks bytes that never reached the disk. Like etcd,
/// this takes a sector of zeros as the sign of that. Any other change may have hit an acknowledged write.
fn is_torn(bytes: &[u8], offset: usize) -> bool {
    let Some(length) = stated_length(bytes, offset) else { return true };
    let has_flipped_length = (0..u16::BITS).any(|bit| is_fragment(bytes, offset, length ^ (1 << bit)));
    if has_flipped_length || (offset + 1..bytes.len()).any(|later| starts_record(bytes, later)) {
        return false;
    }
    let Some(fragment) = bytes.get(offset..offset + HEADER_BYTES + length) else { return true };
    let (first_sector, others) = fragment.split_at(fragment.len().min(SECTOR_BYTES - offset % SECTOR_BYTES));
    let end = &fragment[fragment.len().saturating_sub(UNWRITTEN_END_BYTES)..];
    is_zeros(first_sector) || others.chunks(SECTOR_BYTES).any(is_zeros) || is_zeros(end)
}

fn truncate(path: &Path, length: u64) -> std::io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    file.set_len(length)?;
    file.sync_all()
}

fn is_zeros(part: &[u8]) -> bool {
    !part.is_empty() && part.iter().all(|byte| *byte == 0)
}
