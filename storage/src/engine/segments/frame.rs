//! The bytes of one write in a segment, and how to tell a torn write from damage. Pure.
//!
//! ```text
//! frame   header | changes | zeros up to a whole number of sectors, less one byte | 0xff
//! header  length of the frame | number of its sectors that are all zeros | checksum of the body | checksum of the header
//! change  kind (1 byte) | key space (1 byte) | length | key | length | value, or end of the range
//! ```
//!
//! Numbers have 4 bytes and are big-endian. The body is all that follows the header. Checksums are CRC-32C. The header's checksum
//! also covers the frame's [`FramePosition`], so a frame is valid nowhere else, for example inside a value.
//!
//! A frame is written over zeros, and synced before the next one. So a power cut can tear only the last frame, and what is
//! missing of it reads as zeros. Any other difference is damage, and may have hit an acknowledged write.

use std::ops::Range;

use bytes::BufMut;

use crate::engine::{EngineError, Keyspace, WriteBatch, WriteOperation};

/// A disk writes at least this much at once.
const SECTOR_BYTES: usize = 512;
pub(super) const HEADER_BYTES: usize = 16;
const CHANGE_OVERHEAD_BYTES: usize = 10;
/// No flipped bit turns it into zero.
const END_MARK: u8 = 0xff;

const PUT: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;
const META: u8 = b'm';
const LOG: u8 = b'l';

/// Where a frame starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FramePosition {
    pub segment: u64,
    pub offset: usize,
}

pub(super) struct Header {
    length: u32,
    zero_sectors: u32,
    body_checksum: u32,
}

impl Header {
    pub fn of(frame: &[u8]) -> Self {
        Self { length: frame.len() as u32, zero_sectors: zero_sectors(frame), body_checksum: body_checksum(frame) }
    }

    pub fn body_checksum(&self) -> u32 {
        self.body_checksum
    }

    pub fn encode(&self, position: FramePosition) -> [u8; HEADER_BYTES] {
        let mut header = [0; HEADER_BYTES];
        let mut rest = header.as_mut_slice();
        rest.put_u32(self.length);
        rest.put_u32(self.zero_sectors);
        rest.put_u32(self.body_checksum);
        let position = [position.segment, position.offset as u64].map(u64::to_be_bytes);
        let checksum = crc32c::crc32c_append(crc32c::crc32c(position.as_flattened()), &header[..12]);
        header[12..].copy_from_slice(&checksum.to_be_bytes());
        header
    }

    /// The header at `position` in the bytes of its segment, if there is a valid one.
    fn at(bytes: &[u8], position: FramePosition) -> Option<Self> {
        let found = bytes.get(position.offset..)?.first_chunk::<HEADER_BYTES>()?;
        let number = |position: usize| u32::from_be_bytes(found.as_chunks::<4>().0[position]);
        let header = Self { length: number(0), zero_sectors: number(1), body_checksum: number(2) };
        let has_whole_sectors = header.length > 0 && (header.length as usize).is_multiple_of(SECTOR_BYTES);
        (has_whole_sectors && header.encode(position) == *found).then_some(header)
    }
}

pub(super) fn body_checksum(frame: &[u8]) -> u32 {
    crc32c::crc32c(&frame[HEADER_BYTES..])
}

fn is_zeros(bytes: &[u8]) -> bool {
    bytes.chunks(SECTOR_BYTES).all(|sector| sector == &[0; SECTOR_BYTES][..sector.len()])
}

/// Not counting the first sector, which has the header.
fn zero_sectors(frame: &[u8]) -> u32 {
    frame.chunks(SECTOR_BYTES).skip(1).filter(|sector| is_zeros(sector)).count() as u32
}

pub(super) fn unsupported(what: &str) -> EngineError {
    EngineError::Io { context: "the engine of the Raft log".into(), message: format!("it has no {what}") }
}

pub(super) fn unsupported_keyspace(keyspace: Keyspace) -> EngineError {
    unsupported(&format!("key space {}", keyspace.name()))
}

fn parts(operation: &WriteOperation) -> (u8, Keyspace, &[u8], &[u8]) {
    match operation {
        WriteOperation::Put { keyspace, key, value } => (PUT, *keyspace, key, value),
        WriteOperation::Delete { keyspace, key } => (DELETE, *keyspace, key, &[]),
        WriteOperation::DeleteRange { keyspace, start, end } => (DELETE_RANGE, *keyspace, start, end),
    }
}

/// The frame of a batch, with zeros in place of the header.
pub(super) fn encode(batch: &WriteBatch) -> Result<Vec<u8>, EngineError> {
    let changes = batch.operations().iter().map(parts);
    let changes_bytes: usize = changes.clone().map(|(_, _, key, value)| CHANGE_OVERHEAD_BYTES + key.len() + value.len()).sum();
    let length = (HEADER_BYTES + changes_bytes + 1).next_multiple_of(SECTOR_BYTES);
    if u32::try_from(length).is_err() {
        return Err(unsupported("writes of 4 GiB or more"));
    }
    let mut frame = Vec::with_capacity(length);
    frame.resize(HEADER_BYTES, 0);
    for (kind, keyspace, key, value) in changes {
        frame.put_u8(kind);
        frame.put_u8(match keyspace {
            Keyspace::Meta => META,
            Keyspace::Log => LOG,
            other => return Err(unsupported_keyspace(other)),
        });
        for part in [key, value] {
            frame.put_u32(part.len() as u32);
            frame.extend_from_slice(part);
        }
    }
    frame.resize(length - 1, 0);
    frame.put_u8(END_MARK);
    Ok(frame)
}

/// One change in a frame.
pub(super) enum Change<'f> {
    /// `value` is a range of the frame.
    Put {
        key: &'f [u8],
        value: Range<usize>,
    },
    Delete {
        key: &'f [u8],
    },
    DeleteRange {
        start: &'f [u8],
        end: &'f [u8],
    },
}

/// The changes in a frame. `None` if it is malformed.
pub(super) fn changes(frame: &[u8]) -> Option<Vec<(Keyspace, Change<'_>)>> {
    let mut changes = Vec::new();
    let mut offset = HEADER_BYTES;
    while !matches!(frame.get(offset)?, &(0 | END_MARK)) {
        let keyspace = match *frame.get(offset + 1)? {
            META => Keyspace::Meta,
            LOG => Keyspace::Log,
            _ => return None,
        };
        let key = part_at(frame, offset + 2)?;
        let value = part_at(frame, key.end)?;
        let next = value.end;
        let change = match frame[offset] {
            PUT => Change::Put { key: &frame[key], value },
            DELETE => Change::Delete { key: &frame[key] },
            DELETE_RANGE => Change::DeleteRange { start: &frame[key], end: &frame[value] },
            _ => return None,
        };
        changes.push((keyspace, change));
        offset = next;
    }
    Some(changes)
}

/// What a segment has at an offset.
pub(super) enum Found<'s> {
    Frame(&'s [u8], Header),
    /// Only zeros follow.
    End,
    /// The last frame was not written completely. So it was never acknowledged.
    Torn,
    Damage,
}

/// Looks at `position` in the bytes of its segment.
pub(super) fn find(bytes: &[u8], position: FramePosition) -> Found<'_> {
    let rest = &bytes[position.offset..];
    let Some(header) = Header::at(bytes, position) else {
        if is_zeros(rest) {
            return Found::End;
        }
        let (header, after) = rest.split_at(HEADER_BYTES.min(rest.len()));
        let mut later_offsets = (position.offset..bytes.len()).step_by(SECTOR_BYTES).skip(1);
        let is_last = later_offsets.all(|offset| Header::at(bytes, FramePosition { offset, ..position }).is_none());
        return if is_last && (is_zeros(header) || is_zeros(after)) { Found::Torn } else { Found::Damage };
    };
    let Some((frame, after)) = rest.split_at_checked(header.length as usize) else { return Found::Damage };
    if body_checksum(frame) == header.body_checksum {
        return Found::Frame(frame, header);
    }
    let lacks_bytes = frame.last() == Some(&0) || zero_sectors(frame) > header.zero_sectors;
    if lacks_bytes && is_zeros(after) { Found::Torn } else { Found::Damage }
}

fn part_at(frame: &[u8], offset: usize) -> Option<std::ops::Range<usize>> {
    let length = u32::from_be_bytes(*frame.get(offset..)?.first_chunk()?) as usize;
    Some(offset + 4..offset + 4 + length).filter(|part| part.end < frame.len())
}
