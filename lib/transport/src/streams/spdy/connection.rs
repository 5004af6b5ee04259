//! Handles the frames that the other side of a SPDY connection sends.

use std::{collections::HashMap, io};

use bytes::Bytes;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
};
use tokio_util::sync::CancellationToken;

use super::{
    frames::{
        self, FLAG_FIN, GOAWAY, HEADERS, Header, Kind, PING, RST_STREAM, Reset, STREAM_ID, SYN_REPLY, SYN_STREAM, Spdy, invalid,
        parse_header, take_u32,
    },
    headers::{Decoder, Encoder, Headers},
};
use crate::streams::{
    Reader,
    connection::{Frame, FrameQueue, Input},
    reader::{self, Feed, MAX_PART_BYTES},
    writer::StreamWriter,
};

/// Streams that the client has opened and not closed. Each forwarded connection needs one, and another one for a moment.
const MAX_STREAMS: usize = 256;
const MAX_CONTROL_BYTES: usize = 16 * 1024;

/// A stream of the connection.
pub(in crate::streams) struct Stream {
    pub id: u32,
    pub headers: Headers,
    pub reader: Reader,
    pub writer: StreamWriter<Spdy>,
    /// Cancelled when the other side gives the stream up.
    pub reset: CancellationToken,
}

pub(in crate::streams) enum Event {
    /// The client has opened a stream.
    Opened(Stream),
    /// The server has accepted a stream.
    Accepted,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Client,
    Server,
}

pub(in crate::streams) struct SpdyConnection<S> {
    side: Side,
    input: Input<S>,
    queue: FrameQueue,
    events: mpsc::Sender<Event>,
    /// Whether a stream with these headers may be opened.
    accept: fn(&Headers) -> bool,
    decoder: Decoder,
    encoder: Encoder,
    /// Streams on which the other side may still send.
    open: HashMap<u32, OpenStream>,
    last_stream: u32,
}

struct OpenStream {
    feed: Feed,
    reset: CancellationToken,
}

/// The ping of a server. Nobody looks at the id of the response.
pub(in crate::streams) fn server_ping() -> Bytes {
    frames::ping(2)
}

pub(in crate::streams) fn client_ping() -> Bytes {
    frames::ping(1)
}

impl<S: AsyncRead + AsyncWrite> SpdyConnection<S> {
    /// The side that waits for streams. They arrive as events.
    pub fn server(
        input: Input<S>,
        queue: FrameQueue,
        events: mpsc::Sender<Event>,
        accept: fn(&Headers) -> bool,
    ) -> SpdyConnection<S> {
        SpdyConnection::new(Side::Server, input, queue, events, accept)
    }

    pub fn client(input: Input<S>, queue: FrameQueue, events: mpsc::Sender<Event>) -> SpdyConnection<S> {
        SpdyConnection::new(Side::Client, input, queue, events, |_| false)
    }

    fn new(
        side: Side,
        input: Input<S>,
        queue: FrameQueue,
        events: mpsc::Sender<Event>,
        accept: fn(&Headers) -> bool,
    ) -> SpdyConnection<S> {
        let decoder = Decoder::new();
        let encoder = Encoder::new();
        SpdyConnection { side, input, queue, events, accept, decoder, encoder, open: HashMap::new(), last_stream: 0 }
    }

    /// Opens a stream to the server. It can be used when the server has accepted it.
    pub async fn open(&mut self, headers: Headers) -> Stream {
        let id = if self.last_stream == 0 { 1 } else { self.last_stream + 2 };
        let block = self.encoder.encode(&headers);
        let no_parent_and_priority = [0; 6];
        self.send(frames::control(SYN_STREAM, 0, &[&id.to_be_bytes(), &no_parent_and_priority, &block])).await;
        self.add(id, headers)
    }

    /// Handles frames until the other side closes the connection.
    pub async fn receive(mut self) -> io::Result<()> {
        while let Some(header) = self.input.parse(parse_header).await? {
            match header.kind {
                Kind::Data { stream } => self.receive_data(stream, header).await?,
                Kind::Control(GOAWAY) => return Ok(()),
                Kind::Control(_) if header.length > MAX_CONTROL_BYTES => return Err(invalid("a SPDY frame is too long")),
                Kind::Control(kind) => {
                    let payload = self.input.exactly(header.length).await?;
                    self.receive_control(kind, header.flags, &payload).await?;
                }
            }
        }
        Ok(())
    }

    async fn receive_data(&mut self, stream: u32, Header { flags, length, .. }: Header) -> io::Result<()> {
        let mut remaining = length;
        while remaining > 0 {
            let part = self.input.chunk(remaining.min(MAX_PART_BYTES)).await?;
            remaining -= part.len();
            if let Some(open) = self.open.get(&stream) {
                // Nobody needs the data if the reader is dropped.
                let _ = open.feed.send(Ok(part.freeze())).await;
            }
        }
        if flags & FLAG_FIN != 0 {
            self.open.remove(&stream);
        }
        Ok(())
    }

    async fn receive_control(&mut self, kind: u16, flags: u8, mut payload: &[u8]) -> io::Result<()> {
        match kind {
            SYN_STREAM => {
                let stream = take_u32(&mut payload)? & STREAM_ID;
                // The stream that it belongs to, its priority and a slot for certificates.
                let block = payload.get(6..).ok_or_else(|| invalid("a SPDY frame is too short"))?;
                let headers = self.decoder.decode(block)?;
                self.receive_stream(stream, flags, headers).await;
            }
            SYN_REPLY | HEADERS => {
                let stream = take_u32(&mut payload)? & STREAM_ID;
                // Each block is needed to decompress the next one.
                self.decoder.decode(payload)?;
                if flags & FLAG_FIN != 0 {
                    self.open.remove(&stream);
                }
                if kind == SYN_REPLY && self.side == Side::Client {
                    let _ = self.events.send(Event::Accepted).await;
                }
            }
            RST_STREAM => {
                if let Some(open) = self.open.remove(&(take_u32(&mut payload)? & STREAM_ID)) {
                    open.reset.cancel();
                }
            }
            PING => {
                let id = take_u32(&mut payload)?;
                let is_response = (id % 2 == 0) == (self.side == Side::Server);
                if !is_response {
                    self.send(frames::ping(id)).await;
                }
            }
            // SETTINGS and WINDOW_UPDATE are for flow control.
            _ => {}
        }
        Ok(())
    }

    async fn receive_stream(&mut self, id: u32, flags: u8, headers: Headers) {
        if self.open.len() >= MAX_STREAMS {
            self.open.retain(|_, open| !open.feed.is_closed());
        }
        let refusal = if id.is_multiple_of(2) || id <= self.last_stream {
            Some(Reset::ProtocolError)
        } else if self.open.len() >= MAX_STREAMS || self.events.is_closed() {
            Some(Reset::Refused)
        } else if !(self.accept)(&headers) {
            Some(Reset::Cancel)
        } else {
            None
        };
        if let Some(reason) = refusal {
            return self.send(frames::reset(id, reason)).await;
        }
        // The client ignores data that comes before the reply.
        let block = self.encoder.encode(&Headers::default());
        self.send(frames::control(SYN_REPLY, 0, &[&id.to_be_bytes(), &block])).await;
        let stream = self.add(id, headers);
        if flags & FLAG_FIN != 0 {
            self.open.remove(&id);
        }
        let _ = self.events.send(Event::Opened(stream)).await;
    }

    fn add(&mut self, id: u32, headers: Headers) -> Stream {
        self.last_stream = id;
        let (feed, reader) = reader::channel();
        let reset = CancellationToken::new();
        self.open.insert(id, OpenStream { feed, reset: reset.clone() });
        Stream { id, headers, reader, writer: StreamWriter::new(id, Spdy, self.queue.clone()), reset }
    }

    /// Fails only if the connection is closed. Then reading fails, too.
    async fn send(&mut self, frame: Bytes) {
        let _ = self.queue.send(Frame::More(frame)).await;
    }
}
