//! Output of a process on its way into the frames of a connection.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tokio::io::AsyncWrite;
use tokio_util::sync::PollSender;

use super::connection::{Frame, FrameQueue};

/// The data in one frame.
pub(super) const MAX_FRAME_BYTES: usize = 32 * 1024;

/// How a protocol writes the data of one of several streams.
pub(super) trait Framing: Copy + Send + Unpin + 'static {
    fn data(self, stream: u32, data: &[u8]) -> Bytes;
    /// Ends a stream in this direction. `None` if the protocol cannot say that.
    fn end(self, stream: u32) -> Option<Bytes>;
}

/// Writes to one stream of a connection. Waits while too many frames are queued.
pub(super) struct StreamWriter<F> {
    stream: u32,
    framing: F,
    queue: PollSender<Frame>,
    has_ended: Arc<AtomicBool>,
}

/// Ends a stream whose [`StreamWriter`] was given away.
pub(super) struct StreamEnd<F> {
    stream: u32,
    framing: F,
    has_ended: Arc<AtomicBool>,
}

impl<F: Framing> StreamWriter<F> {
    pub fn new(stream: u32, framing: F, queue: FrameQueue) -> StreamWriter<F> {
        StreamWriter { stream, framing, queue: PollSender::new(queue), has_ended: Arc::default() }
    }

    pub fn end(&self) -> StreamEnd<F> {
        StreamEnd { stream: self.stream, framing: self.framing, has_ended: Arc::clone(&self.has_ended) }
    }
}

impl<F: Framing> StreamEnd<F> {
    /// Writes the last data and ends the stream, unless it has ended.
    pub async fn finish(self, queue: &FrameQueue, last: &[u8]) {
        if self.has_ended.swap(true, Ordering::Relaxed) {
            return;
        }
        let data = (!last.is_empty()).then(|| self.framing.data(self.stream, last));
        for frame in [data, self.framing.end(self.stream)].into_iter().flatten() {
            // It fails if the connection is closed. Then nobody misses the frame.
            let _ = queue.send(Frame::More(frame)).await;
        }
    }
}

fn closed<E>(_: E) -> io::Error {
    io::ErrorKind::BrokenPipe.into()
}

impl<F: Framing> AsyncWrite for StreamWriter<F> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        if self.has_ended.load(Ordering::Relaxed) {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if data.is_empty() {
            return Poll::Ready(Ok(0));
        }
        ready!(self.queue.poll_reserve(context)).map_err(closed)?;
        let data = &data[..data.len().min(MAX_FRAME_BYTES)];
        let frame = self.framing.data(self.stream, data);
        self.queue.send_item(Frame::More(frame)).map_err(closed)?;
        Poll::Ready(Ok(data.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.has_ended.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        if let Some(frame) = self.framing.end(self.stream) {
            ready!(self.queue.poll_reserve(context)).map_err(closed)?;
            self.queue.send_item(Frame::More(frame)).map_err(closed)?;
        }
        self.has_ended.store(true, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}
