//! SPDY frames as bytes.

use std::io;

use bytes::Bytes;

use crate::streams::writer::Framing;

const CONTROL: u32 = 1 << 31;
/// The bits of a stream's id.
pub(super) const STREAM_ID: u32 = CONTROL - 1;
const VERSION: u32 = 3;
const HEADER_BYTES: usize = 8;
pub(super) const FLAG_FIN: u8 = 1;

pub(super) const SYN_STREAM: u16 = 1;
pub(super) const SYN_REPLY: u16 = 2;
pub(super) const RST_STREAM: u16 = 3;
pub(super) const PING: u16 = 6;
pub(super) const GOAWAY: u16 = 7;
pub(super) const HEADERS: u16 = 8;

/// The reason in RST_STREAM.
#[derive(Clone, Copy)]
pub(in crate::streams) enum Reset {
    ProtocolError = 1,
    Refused = 3,
    Cancel = 5,
}

/// What comes before the payload of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub kind: Kind,
    pub flags: u8,
    /// The length of the payload, below 16 MiB.
    pub length: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Control(u16),
    Data { stream: u32 },
}

pub(super) fn parse_header(bytes: &[u8]) -> io::Result<Option<(Header, usize)>> {
    let Some((&[a, b, c, d, flags, length @ ..], _)) = bytes.split_first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let first = u32::from_be_bytes([a, b, c, d]);
    let kind = match first & CONTROL {
        0 => Kind::Data { stream: first },
        _ if (first ^ CONTROL) >> 16 != VERSION => return Err(invalid("this is not SPDY/3")),
        _ => Kind::Control(first as u16),
    };
    let length = length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
    Ok(Some((Header { kind, flags, length }, HEADER_BYTES)))
}

/// Takes a number of 32 bits from the start of a payload.
pub(super) fn take_u32(payload: &mut &[u8]) -> io::Result<u32> {
    let (number, rest) = payload.split_first_chunk().ok_or_else(|| invalid("a SPDY frame is too short"))?;
    *payload = rest;
    Ok(u32::from_be_bytes(*number))
}

pub(super) fn invalid(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn frame(first: u32, flags: u8, parts: &[&[u8]]) -> Bytes {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    assert!(length < 1 << 24, "the length of a SPDY frame has 24 bits");
    let mut frame = Vec::with_capacity(HEADER_BYTES + length);
    frame.extend_from_slice(&first.to_be_bytes());
    frame.extend_from_slice(&(u32::from(flags) << 24 | length as u32).to_be_bytes());
    for part in parts.iter() {
        frame.extend_from_slice(part);
    }
    frame.into()
}

pub(super) fn control(kind: u16, flags: u8, parts: &[&[u8]]) -> Bytes {
    frame(CONTROL | VERSION << 16 | u32::from(kind), flags, parts)
}

pub(in crate::streams) fn reset(stream: u32, reason: Reset) -> Bytes {
    control(RST_STREAM, 0, &[&stream.to_be_bytes(), &(reason as u32).to_be_bytes()])
}

/// The ids of a server's pings are even, those of a client's odd. The other side returns the ping.
pub(super) fn ping(id: u32) -> Bytes {
    control(PING, 0, &[&id.to_be_bytes()])
}

/// Closes the connection. Says that all streams were served.
pub(in crate::streams) fn go_away() -> Bytes {
    control(GOAWAY, 0, &[&STREAM_ID.to_be_bytes(), &0u32.to_be_bytes()])
}

/// Data in SPDY frames.
#[derive(Clone, Copy)]
pub(in crate::streams) struct Spdy;

impl Framing for Spdy {
    fn data(self, stream: u32, data: &[u8]) -> Bytes {
        frame(stream, 0, &[data])
    }

    fn end(self, stream: u32) -> Option<Bytes> {
        Some(frame(stream, FLAG_FIN, &[]))
    }
}
