//! Removes `:authority` from the HTTP/2 requests that arrive on a Unix socket.
//!
//! A gRPC client that dials a socket by its path sends that path as the authority, escaped or not. The kubelet's server ignores
//! the field, but the `h2` crate resets a stream whose authority is not valid in a URL (hyperium/h2#487). Header blocks are
//! compressed with a state that spans the connection (RFC 7541), so every block is decoded and written again without compression.
//! All other frames pass unchanged, and flow control counts only those.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use loona_hpack::encoder::encode_integer;
use tokio::io::AsyncRead;
use tokio_util::{
    codec::{Decoder, FramedRead},
    io::StreamReader,
};

/// The names and numbers of RFC 9113.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_BYTES: usize = 9;
const PRIORITY_BYTES: usize = 5;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
/// The protocol's defaults, which hyper's server keeps. It also refuses headers that are longer than one frame.
const MAX_PAYLOAD_BYTES: usize = 16_384;
const MAX_TABLE_BYTES: usize = 4096;

/// What a client sends, without the authority of its requests.
pub fn strip(client: impl AsyncRead) -> impl AsyncRead {
    StreamReader::new(FramedRead::new(client, Filter::new()))
}

struct Filter {
    has_read_preface: bool,
    table: loona_hpack::Decoder<'static>,
    /// A HEADERS frame whose CONTINUATION frames are still to come.
    unfinished: Option<HeaderBlock>,
}

struct HeaderBlock {
    stream: [u8; 4],
    /// Only `END_STREAM` is kept. The server does not use priorities.
    flags: u8,
    compressed: Vec<u8>,
}

impl Decoder for Filter {
    type Item = Bytes;
    type Error = io::Error;

    fn decode(&mut self, input: &mut BytesMut) -> io::Result<Option<Bytes>> {
        if !self.has_read_preface {
            return self.read_preface(input);
        }
        while let Some(frame) = next_frame(input)? {
            if let Some(filtered) = self.filter(frame)? {
                return Ok(Some(filtered));
            }
        }
        Ok(None)
    }
}

impl Filter {
    fn new() -> Self {
        let mut table = loona_hpack::Decoder::new();
        table.set_max_allowed_table_size(MAX_TABLE_BYTES);
        Self { has_read_preface: false, table, unfinished: None }
    }

    fn read_preface(&mut self, input: &mut BytesMut) -> io::Result<Option<Bytes>> {
        if input.starts_with(PREFACE) {
            self.has_read_preface = true;
            return Ok(Some(input.split_to(PREFACE.len()).freeze()));
        }
        if PREFACE.starts_with(input) { Ok(None) } else { Err(invalid("the client does not speak HTTP/2")) }
    }

    /// The frame for the server. `None` while a header block is incomplete.
    fn filter(&mut self, frame: Bytes) -> io::Result<Option<Bytes>> {
        let (head, payload) = frame.split_at(FRAME_HEAD_BYTES);
        let kind = head[3];
        let flags = head[4];
        let stream = [head[5], head[6], head[7], head[8]];
        let block = match self.unfinished.take() {
            None if kind == HEADERS => {
                let fragment = fragment(flags, payload).ok_or_else(|| invalid("a HEADERS frame is shorter than its padding"))?;
                HeaderBlock { stream, flags: flags & END_STREAM, compressed: fragment.to_vec() }
            }
            None => return Ok(Some(frame)),
            Some(mut block) if kind == CONTINUATION && stream == block.stream => {
                block.compressed.extend_from_slice(payload);
                block
            }
            Some(_) => return Err(invalid("another frame interrupts the headers of a request")),
        };
        if block.compressed.len() > MAX_PAYLOAD_BYTES {
            return Err(headers_too_long());
        }
        if flags & END_HEADERS == 0 {
            self.unfinished = Some(block);
            return Ok(None);
        }
        self.rewrite(&block).map(Some)
    }

    fn rewrite(&mut self, block: &HeaderBlock) -> io::Result<Bytes> {
        let mut fields = Vec::new();
        let decoded = self.table.decode_with_cb(&block.compressed, |name, value| {
            if *name != *b":authority" && fields.len() <= MAX_PAYLOAD_BYTES {
                write_literal(&mut fields, &name, &value);
            }
        });
        decoded.map_err(|error| invalid(&format!("failed to decompress the headers of a request: {error}")))?;
        if fields.len() > MAX_PAYLOAD_BYTES {
            return Err(headers_too_long());
        }
        Ok(frame(HEADERS, block.flags | END_HEADERS, block.stream, &fields))
    }
}

/// Takes a complete frame from the start of the input.
fn next_frame(input: &mut BytesMut) -> io::Result<Option<Bytes>> {
    let Some(&[high, middle, low]) = input.first_chunk() else { return Ok(None) };
    let payload_bytes = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
    if payload_bytes > MAX_PAYLOAD_BYTES {
        return Err(invalid(&format!("a frame is longer than {MAX_PAYLOAD_BYTES} bytes")));
    }
    let length = FRAME_HEAD_BYTES + payload_bytes;
    Ok((input.len() >= length).then(|| input.split_to(length).freeze()))
}

/// The payload of a HEADERS frame without its padding and its priority.
fn fragment(flags: u8, mut payload: &[u8]) -> Option<&[u8]> {
    if flags & PADDED != 0 {
        let (padding_bytes, rest) = payload.split_first()?;
        payload = &rest[..rest.len().checked_sub(usize::from(*padding_bytes))?];
    }
    if flags & PRIORITY != 0 { payload.get(PRIORITY_BYTES..) } else { Some(payload) }
}

fn frame(kind: u8, flags: u8, stream: [u8; 4], payload: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_uint(payload.len() as u64, 3);
    frame.put_slice(&[kind, flags]);
    frame.put_slice(&stream);
    frame.put_slice(payload);
    frame.freeze()
}

/// A "literal header field without indexing" (RFC 7541, 6.2.2).
fn write_literal(fields: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    const LENGTH_PREFIX_BITS: u8 = 7;
    fields.push(0);
    for text in [name, value] {
        fields.extend(encode_integer(text.len(), LENGTH_PREFIX_BITS));
        fields.extend(text);
    }
}

fn headers_too_long() -> io::Error {
    invalid(&format!("the headers of a request are longer than {MAX_PAYLOAD_BYTES} bytes"))
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    const STREAM: [u8; 4] = [0, 0, 0, 1];
    /// The first two requests of RFC 7541, C.4. They use Huffman codes, and the second refers to the authority of the first.
    const FIRST: &[u8] = b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
    const SECOND: &[u8] = b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf";

    /// The frames that the server gets if the client's arrive byte by byte.
    fn filtered(frames: &[Bytes]) -> io::Result<Vec<Bytes>> {
        let mut filter = Filter::new();
        let mut input = BytesMut::new();
        let mut output = Vec::new();
        for byte in PREFACE.iter().chain(frames.iter().flatten()) {
            input.put_u8(*byte);
            output.extend(filter.decode(&mut input)?);
        }
        assert_eq!(output.remove(0), PREFACE);
        Ok(output)
    }

    #[test]
    fn only_the_authority_is_removed() {
        let data = frame(0, END_STREAM, STREAM, b"message");
        let padded_with_priority = [&[2, 0, 0, 0, 0, 16], &FIRST[..7], &[0, 0]].concat();
        let sent = [
            frame(HEADERS, PADDED | PRIORITY, STREAM, &padded_with_priority),
            frame(CONTINUATION, END_HEADERS, STREAM, &FIRST[7..]),
            data.clone(),
            frame(HEADERS, END_HEADERS | END_STREAM, [0, 0, 0, 3], SECOND),
        ];
        let first: &[u8] = b"\0\x07:method\x03GET\0\x07:scheme\x04http\0\x05:path\x01/";
        let second = [first, b"\0\x0dcache-control\x08no-cache"].concat();
        let expected =
            [frame(HEADERS, END_HEADERS, STREAM, first), data, frame(HEADERS, END_HEADERS | END_STREAM, [0, 0, 0, 3], &second)];
        assert_eq!(filtered(&sent).unwrap(), expected);
    }

    #[test]
    fn broken_or_oversized_headers_end_the_connection_with_a_reason() {
        let start = frame(HEADERS, 0, STREAM, FIRST);
        let longest = [0x82; MAX_PAYLOAD_BYTES];
        for (sent, reason) in [
            (vec![frame(HEADERS, END_HEADERS, STREAM, SECOND)], "failed to decompress"),
            (vec![frame(HEADERS, PADDED, STREAM, &[9, 0])], "shorter than its padding"),
            (vec![start.clone(), frame(0, 0, STREAM, &[])], "interrupts the headers"),
            (vec![start, frame(CONTINUATION, 0, STREAM, &longest)], "headers of a request are longer"),
            (vec![frame(HEADERS, END_HEADERS, STREAM, &longest)], "headers of a request are longer"),
            (vec![frame(0, 0, STREAM, &[0; MAX_PAYLOAD_BYTES + 1])], "a frame is longer"),
        ] {
            let error = filtered(&sent).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
        let error = Filter::new().decode(&mut BytesMut::from("GET / HTTP/1.1")).unwrap_err();
        assert_eq!(error.to_string(), "the client does not speak HTTP/2");
    }

    proptest! {
        #[test]
        fn no_headers_cause_a_panic(flags: u8, payload in vec(any::<u8>(), 0..40)) {
            drop(filtered(&[frame(HEADERS, flags | END_HEADERS, STREAM, &payload)]));
        }
    }
}
