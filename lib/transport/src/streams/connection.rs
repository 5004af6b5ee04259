//! What SPDY and WebSocket connections have in common: bounded buffers, pings, and the end of a connection.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf},
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval_at, timeout, timeout_at},
};

use crate::splice::{CLOSE_TIMEOUT, DRAIN_TIMEOUT};

const PING_INTERVAL: Duration = Duration::from_secs(15);
/// A client that has been silent for so long, and has read everything, is gone: it did not answer three pings.
const SILENCE_LIMIT: Duration = Duration::from_secs(50);
const READ_BYTES: usize = 16 * 1024;
/// Frames that wait to be sent. With [`super::writer::MAX_FRAME_BYTES`], this limits the memory for output.
const MAX_QUEUED_FRAMES: usize = 8;

/// A frame on its way to the client, as bytes.
pub(super) enum Frame {
    More(Bytes),
    /// The connection is closed after this one.
    Last(Bytes),
}

pub(super) type FrameQueue = mpsc::Sender<Frame>;

/// When the client last made room for output. `None` while output waits for that: then a response to a ping may be stuck behind
/// what the client has not read yet, and only the connection below knows whether it is alive ([`crate::tcp`]).
type LastProgress = Arc<Mutex<Option<Instant>>>;

/// The bytes that a client sends. Reading fails when the client is gone.
pub(super) struct Input<Stream> {
    stream: ReadHalf<Stream>,
    buffer: BytesMut,
    progress: LastProgress,
}

/// Sends the frames of a queue, and pings.
pub(super) struct Output<Stream> {
    stream: WriteHalf<Stream>,
    frames: mpsc::Receiver<Frame>,
    ping: Bytes,
    progress: LastProgress,
    greeting: Option<Greeting>,
}

/// The first frame of a connection. It is sent together with the second one, or alone after `delay`.
pub(super) struct Greeting {
    pub frame: Bytes,
    pub delay: Duration,
}

/// Splits a connection. `ping` is a frame that the client must answer.
pub(super) fn split<Stream: AsyncRead + AsyncWrite>(stream: Stream, ping: Bytes) -> (Input<Stream>, Output<Stream>, FrameQueue) {
    let (reader, writer) = tokio::io::split(stream);
    let (queue, frames) = mpsc::channel(MAX_QUEUED_FRAMES);
    let progress = Arc::new(Mutex::new(Some(Instant::now())));
    let input = Input { stream: reader, buffer: BytesMut::new(), progress: Arc::clone(&progress) };
    (input, Output { stream: writer, frames, ping, progress, greeting: None }, queue)
}

impl<Stream: AsyncRead> Input<Stream> {
    /// For clients that answer pings only while they read. The connection below must notice when they are gone ([`crate::tcp`]).
    pub fn without_silence_limit(self) -> Self {
        Self { progress: LastProgress::default(), ..self }
    }

    /// Takes something that `parse` recognizes in the next bytes. `parse` returns it with its length, or `None` if it needs more
    /// bytes. `None` if the client has closed the connection.
    pub async fn parse<T>(&mut self, parse: impl Fn(&[u8]) -> io::Result<Option<(T, usize)>>) -> io::Result<Option<T>> {
        loop {
            if let Some((parsed, length)) = parse(&self.buffer)? {
                let _ = self.buffer.split_to(length);
                return Ok(Some(parsed));
            }
            if self.fill().await? == 0 {
                return if self.buffer.is_empty() { Ok(None) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
            }
        }
    }

    /// Takes the next bytes, at least one and at most `limit`.
    pub async fn chunk(&mut self, limit: usize) -> io::Result<BytesMut> {
        if self.buffer.is_empty() && self.fill().await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(self.buffer.split_to(limit.min(self.buffer.len())))
    }

    /// Takes exactly `length` bytes. The caller limits it.
    pub async fn exactly(&mut self, length: usize) -> io::Result<BytesMut> {
        while self.buffer.len() < length {
            if self.fill().await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(self.buffer.split_to(length))
    }

    /// Only the time that is spent here counts as silence: while a process does not read its input, nothing of the client is
    /// read.
    async fn fill(&mut self) -> io::Result<usize> {
        self.buffer.reserve(READ_BYTES);
        let mut deadline = Instant::now() + SILENCE_LIMIT;
        loop {
            if let Ok(read) = timeout_at(deadline, self.stream.read_buf(&mut self.buffer)).await {
                return read;
            }
            let later = self.progress.lock().unwrap_or_else(Instant::now) + SILENCE_LIMIT;
            if later <= deadline {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "the client is not responding"));
            }
            deadline = later;
        }
    }
}

impl<Stream: AsyncWrite> Output<Stream> {
    pub fn with_greeting(self, greeting: Greeting) -> Self {
        Self { greeting: Some(greeting), ..self }
    }

    /// Returns when the last frame is sent.
    pub async fn send(&mut self) -> io::Result<()> {
        let mut first_frames = self.first_frames().await;
        let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let next = match first_frames.pop_front() {
                Some(frame) => frame,
                None => tokio::select! {
                    frame = self.frames.recv() => frame.unwrap_or(Frame::Last(Bytes::new())),
                    _ = pings.tick() => Frame::More(self.ping.clone()),
                },
            };
            let (Frame::More(frame) | Frame::Last(frame)) = &next;
            let is_idle = self.frames.is_empty();
            let write = async {
                self.stream.write_all(frame).await?;
                if is_idle { self.stream.flush().await } else { Ok(()) }
            };
            tokio::pin!(write);
            // Notices whether the frame had to wait for the client.
            tokio::select! {
                biased;
                written = &mut write => written?,
                () = std::future::ready(()) => {
                    *self.progress.lock() = None;
                    write.await?;
                    *self.progress.lock() = Some(Instant::now());
                }
            }
            if let Frame::Last(_) = next {
                // Answers to pings must not wait for room in the queue.
                self.frames.close();
                return self.stream.shutdown().await;
            }
        }
    }

    /// The greeting when it is due, and the frame that it has waited for.
    async fn first_frames(&mut self) -> VecDeque<Frame> {
        let Some(Greeting { frame, delay }) = self.greeting.take() else { return VecDeque::new() };
        let second = timeout(delay, self.frames.recv()).await.ok().flatten();
        std::iter::once(Frame::More(frame)).chain(second).collect()
    }
}

/// Runs a connection until `work` is done, or until the client has closed the connection or is gone. Then `work` is dropped.
///
/// `receive` handles what the client sends, and returns when the client has closed the connection. `farewell` is the frame that
/// closes it from this side.
pub(super) async fn run<Stream: AsyncWrite>(
    receive: impl Future<Output = io::Result<()>>,
    mut output: Output<Stream>,
    queue: FrameQueue,
    farewell: Bytes,
    work: impl Future<Output = ()>,
) -> io::Result<()> {
    // It fails if sending has failed, which is reported there.
    let close = async || drop(queue.send(Frame::Last(farewell.clone())).await);
    let send = output.send();
    tokio::pin!(receive, send);
    let finish_work = async {
        work.await;
        close().await;
        Ok(())
    };
    let closed_by_client = tokio::select! {
        sent = async { tokio::try_join!(send.as_mut(), finish_work) } => {
            sent?;
            false
        }
        received = receive.as_mut() => {
            received?;
            true
        }
    };
    // The client may vanish now, too. So there is a limit.
    if closed_by_client {
        let _ = timeout(CLOSE_TIMEOUT, async { tokio::join!(close(), send) }).await;
    } else {
        // Closing a socket with unread bytes resets the connection, and the client could lose the end of the output.
        let _ = timeout(DRAIN_TIMEOUT, receive).await;
    }
    Ok(())
}
