//! Several streams in one WebSocket: the first byte of each message is the number of its stream (`channel.k8s.io` and its
//! versions).

use std::io;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{frames, messages::Messages};
use crate::streams::{reader::Feed, writer::Framing};

/// In v5, a message with this byte and the number of a stream ends that stream.
const END_OF_STREAM: u8 = 255;

/// How messages are written. The base64 protocols are for clients that can only send text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::streams) enum Codec {
    Binary,
    /// Binary, and streams can be ended one by one.
    BinaryWithEnds,
    Base64,
}

impl Framing for Codec {
    fn data(self, stream: u32, data: &[u8]) -> Bytes {
        let stream = u8::try_from(stream).expect("channels have one byte");
        match self {
            Codec::Binary | Codec::BinaryWithEnds => frames::binary(&[&[stream], data]),
            Codec::Base64 => frames::text(&[&[b'0' + stream], BASE64_STANDARD.encode(data).as_bytes()]),
        }
    }

    fn end(self, _: u32) -> Option<Bytes> {
        None
    }
}

/// What the current message is for.
#[derive(Clone, Copy)]
enum MessageTarget {
    Stream(usize),
    /// Its next byte is the number of the stream that it ends.
    End,
}

/// Passes messages on to the streams in `feeds`, by their number, until the client closes the connection.
pub(in crate::streams) async fn receive<Stream: AsyncRead + AsyncWrite>(
    mut messages: Messages<Stream>,
    codec: Codec,
    mut feeds: Vec<Option<Feed>>,
) -> io::Result<()> {
    let mut target = None;
    let mut base64 = Base64Decoder::default();
    while let Some(mut part) = messages.next().await? {
        if target.is_none() && part.bytes.has_remaining() {
            target = Some(match (codec, part.bytes.get_u8()) {
                (Codec::BinaryWithEnds, END_OF_STREAM) => MessageTarget::End,
                (Codec::Base64, digit) => MessageTarget::Stream(usize::from(digit.wrapping_sub(b'0'))),
                (_, number) => MessageTarget::Stream(usize::from(number)),
            });
        }
        match target {
            Some(MessageTarget::Stream(number)) => {
                let data = if codec == Codec::Base64 { base64.decode(&part.bytes, part.is_last)? } else { part.bytes };
                // Kubernetes ignores what is sent to a stream that does not exist, was not asked for, or has ended.
                if let Some(Some(feed)) = feeds.get(number)
                    && !data.is_empty()
                {
                    let _ = feed.send(Ok(data)).await;
                }
            }
            Some(MessageTarget::End) if part.bytes.has_remaining() => {
                let number = usize::from(part.bytes.get_u8());
                *feeds.get_mut(number).ok_or_else(|| invalid("the client ends a stream that does not exist"))? = None;
            }
            Some(MessageTarget::End) | None => {}
        }
        if part.is_last {
            target = None;
        }
    }
    Ok(())
}

/// Decodes a message that arrives in parts.
#[derive(Default)]
struct Base64Decoder {
    /// Up to three letters that do not make a group yet.
    rest: Vec<u8>,
}

impl Base64Decoder {
    fn decode(&mut self, part: &[u8], is_last: bool) -> io::Result<Bytes> {
        self.rest.extend_from_slice(part);
        let length = if is_last { self.rest.len() } else { self.rest.len() / 4 * 4 };
        let decoded = BASE64_STANDARD.decode(&self.rest[..length]).map_err(|_| invalid("a message is not base64"))?;
        self.rest.drain(..length);
        Ok(decoded.into())
    }
}

fn invalid(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
