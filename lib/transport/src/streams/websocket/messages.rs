//! Reads the messages of a WebSocket client.

use std::io::{self, Cursor};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite};
use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{Control, Data, OpCode},
};

use super::frames::pong;
use crate::streams::{
    connection::{Frame, FrameQueue, Input},
    reader::MAX_PART_BYTES,
};

/// The payload of a ping, pong or close (RFC 6455, 5.5).
const MAX_CONTROL_BYTES: u64 = 125;

/// A part of a message. Each message has at least one.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::streams) struct Part {
    pub bytes: Bytes,
    pub is_last: bool,
}

pub(in crate::streams) struct Messages<Stream> {
    input: Input<Stream>,
    /// For answers to pings.
    queue: FrameQueue,
    /// The data frame that is being read.
    frame: Option<DataFrame>,
    /// Whether the client has begun a message and not ended it.
    in_message: bool,
}

struct DataFrame {
    remaining: u64,
    mask: [u8; 4],
    is_final: bool,
}

impl<Stream: AsyncRead + AsyncWrite> Messages<Stream> {
    pub fn new(input: Input<Stream>, queue: FrameQueue) -> Messages<Stream> {
        Messages { input, queue, frame: None, in_message: false }
    }

    /// The next part of a message. `None` when the client closes the connection.
    pub async fn next(&mut self) -> io::Result<Option<Part>> {
        loop {
            if let Some(frame) = self.frame.take() {
                return self.part(frame).await.map(Some);
            }
            let Some((header, length)) = self.input.parse(parse_header).await? else { return Ok(None) };
            let mask = header.mask.ok_or_else(|| invalid("a client must mask its frames"))?;
            if header.rsv1 || header.rsv2 || header.rsv3 {
                return Err(invalid("a frame uses an extension that was not negotiated"));
            }
            match header.opcode {
                OpCode::Data(Data::Reserved(_)) | OpCode::Control(Control::Reserved(_)) => {
                    return Err(invalid("a frame has an unknown type"));
                }
                OpCode::Data(kind) => {
                    if (kind == Data::Continue) != self.in_message {
                        return Err(invalid("a message begins within another one, or continues none"));
                    }
                    self.in_message = !header.is_final;
                    self.frame = Some(DataFrame { remaining: length, mask, is_final: header.is_final });
                }
                OpCode::Control(kind) => {
                    if !header.is_final || length > MAX_CONTROL_BYTES {
                        return Err(invalid("a control frame is fragmented or too long"));
                    }
                    let mut payload = self.input.exactly(length as usize).await?;
                    apply_mask(&mut payload, mask);
                    match kind {
                        Control::Close => return Ok(None),
                        Control::Ping => drop(self.queue.send(Frame::More(pong(&payload))).await),
                        Control::Pong | Control::Reserved(_) => {}
                    }
                }
            }
        }
    }

    async fn part(&mut self, mut frame: DataFrame) -> io::Result<Part> {
        let limit = usize::try_from(frame.remaining).unwrap_or(usize::MAX).min(MAX_PART_BYTES);
        let mut bytes = if limit == 0 { BytesMut::new() } else { self.input.chunk(limit).await? };
        apply_mask(&mut bytes, frame.mask);
        frame.mask.rotate_left(bytes.len() % 4);
        frame.remaining -= bytes.len() as u64;
        let part = Part { bytes: bytes.freeze(), is_last: frame.is_final && frame.remaining == 0 };
        self.frame = (frame.remaining > 0).then_some(frame);
        Ok(part)
    }
}

fn parse_header(bytes: &[u8]) -> io::Result<Option<((FrameHeader, u64), usize)>> {
    let mut cursor = Cursor::new(bytes);
    let parsed = FrameHeader::parse(&mut cursor).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(parsed.map(|header| (header, cursor.position() as usize)))
}

fn apply_mask(bytes: &mut [u8], mask: [u8; 4]) {
    for group in bytes.chunks_mut(mask.len()) {
        for (byte, mask) in group.iter_mut().zip(mask) {
            *byte ^= mask;
        }
    }
}

fn invalid(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
