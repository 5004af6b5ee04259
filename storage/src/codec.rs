//! The binary encoding of records: a version byte, the value in bincode, a checksum.
//!
//! ```text
//! version (1 byte) | bincode, standard configuration | low 32 bits of XXH3 of everything before (4 bytes, big-endian)
//! ```
//!
//! bincode identifies the fields of a struct and the variants of an enum only by their order. Raise [`VERSION`] when you change
//! an encoded type. The golden bytes in the tests show such a change.

use bincode::{enc::write::SizeWriter, error::EncodeError};
use serde::{Serialize, de::DeserializeOwned};
use xxhash_rust::xxh3::xxh3_64;

/// The version that this code writes, and the newest that it reads.
pub const VERSION: u8 = 1;
/// The maximum size of an encoded record.
pub const LIMIT_BYTES: usize = 64 << 20;

const CHECKSUM_BYTES: usize = 4;

/// bincode limits the memory that it allocates, so that a malformed length cannot exhaust it. It counts every number with the
/// full size of its type, even if the encoded number takes one byte. So the limit is this multiple of the record's size.
const MEMORY_PER_ENCODED_BYTE: usize = 8;
/// Records up to these sizes have lower limits, because a short record never needs much memory.
const SHORT_BYTES: usize = 64 << 10;
const MEDIUM_BYTES: usize = 4 << 20;

#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum CodecError {
    #[error("the record is empty or cut off")]
    Truncated,
    #[error("the record was written by a newer version of trireme: its version is {found}, this version knows up to {supported}")]
    NewerVersion { found: u8, supported: u8 },
    #[error("the record's checksum is wrong")]
    Checksum,
    #[error("the record is longer than {LIMIT_BYTES} bytes")]
    TooLong,
    #[error("the record is malformed: {0}")]
    Malformed(String),
}

/// Decodes a value with at most `LIMIT` bytes of memory. Also returns the number of bytes that it read.
fn decode_within<T: DeserializeOwned, const LIMIT: usize>(payload: &[u8]) -> Result<(T, usize), CodecError> {
    bincode::serde::decode_from_slice(payload, bincode::config::standard().with_limit::<LIMIT>())
        .map_err(|error| CodecError::Malformed(error.to_string()))
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    (xxh3_64(bytes) as u32).to_be_bytes()
}

pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, CodecError> {
    // Records stay in memory for a while. One that grew step by step would take up to twice its size.
    let mut size = SizeWriter::default();
    bincode::serde::encode_into_writer(value, &mut size, bincode::config::standard()).map_err(encoding_failed)?;
    let size_bytes = 1 + size.bytes_written + CHECKSUM_BYTES;
    if size_bytes > LIMIT_BYTES {
        return Err(CodecError::TooLong);
    }
    let mut record = Vec::with_capacity(size_bytes);
    record.push(VERSION);
    bincode::serde::encode_into_std_write(value, &mut record, bincode::config::standard()).map_err(encoding_failed)?;
    let sum = checksum(&record);
    record.extend_from_slice(&sum);
    Ok(record)
}

/// Checks the version and the checksum of a record without decoding it.
pub fn check(record: &[u8]) -> Result<(), CodecError> {
    payload(record).map(drop)
}

/// Checks the version and the checksum of a record, and returns the bytes between them.
fn payload(record: &[u8]) -> Result<&[u8], CodecError> {
    let &version = record.first().ok_or(CodecError::Truncated)?;
    if version > VERSION {
        return Err(CodecError::NewerVersion { found: version, supported: VERSION });
    }
    if version != VERSION {
        return Err(CodecError::Malformed(format!("there is no version {version}")));
    }
    if record.len() > LIMIT_BYTES {
        return Err(CodecError::TooLong);
    }
    let (covered, sum) = record.split_last_chunk::<CHECKSUM_BYTES>().ok_or(CodecError::Truncated)?;
    if covered.is_empty() {
        return Err(CodecError::Truncated);
    }
    if checksum(covered) != *sum {
        return Err(CodecError::Checksum);
    }
    Ok(&covered[1..])
}

/// Decodes a value. `record` must contain nothing else.
pub fn decode<T: DeserializeOwned>(record: &[u8]) -> Result<T, CodecError> {
    let payload = payload(record)?;
    let (value, used) = if payload.len() <= SHORT_BYTES {
        decode_within::<T, { MEMORY_PER_ENCODED_BYTE * SHORT_BYTES }>(payload)?
    } else if payload.len() <= MEDIUM_BYTES {
        decode_within::<T, { MEMORY_PER_ENCODED_BYTE * MEDIUM_BYTES }>(payload)?
    } else {
        decode_within::<T, { MEMORY_PER_ENCODED_BYTE * LIMIT_BYTES }>(payload)?
    };
    if used != payload.len() {
        return Err(CodecError::Malformed(format!("{} bytes are left over", payload.len() - used)));
    }
    Ok(value)
}

fn encoding_failed(error: EncodeError) -> CodecError {
    CodecError::Malformed(error.to_string())
}
