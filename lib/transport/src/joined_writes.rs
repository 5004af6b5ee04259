//! Joins the writes of an HTTP/2 connection. The h2 crate flushes after every frame with more than a few hundred bytes of data.
//! Each answer, each watch event and each 16 KiB of a list would cost a system call, and wake the client. Here, bytes are sent
//! when the connection has nothing more to do.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// With the overhead of TLS records, this fits into the buffer of rustls.
const JOINED_LIMIT_BYTES: usize = 63 * 1024;
/// Unused bytes at the start of a buffer. Large buffers begin on a page, and rustls copies to byte 5 of its own. AMD Zen 3 copies
/// 30 times more slowly if the target is a few bytes further into its page than the source.
const BUFFER_OFFSET_BYTES: usize = 512;

/// A stream that ignores flushes. [`JoinedWrites::drive`] flushes it.
pub struct JoinedWrites<S>(Arc<Mutex<Buffered<S>>>);

struct Buffered<S> {
    stream: S,
    unsent: BytesMut,
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.unsent.advance(sent),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        // An idle connection keeps no buffer.
        self.unsent = BytesMut::new();
        Pin::new(&mut self.stream).poll_flush(context)
    }
}

impl<S: AsyncWrite + Unpin> JoinedWrites<S> {
    /// Runs a connection over `stream`. It must use the stream only in its own task, and shut it down at its end.
    ///
    /// # Errors
    /// When a write fails after the connection has flushed it.
    pub async fn drive<F: Future>(stream: S, connection: impl FnOnce(Self) -> F) -> io::Result<F::Output> {
        let buffered = Arc::new(Mutex::new(Buffered { stream, unsent: BytesMut::new() }));
        let mut connection = pin!(connection(Self(buffered.clone())));
        let mut has_yielded = false;
        poll_fn(|context| {
            // tokio runs a woken task next, which would be after every response. Waking it again lets the other answers come
            // first.
            has_yielded = !has_yielded;
            if has_yielded {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            match (connection.as_mut().poll(context), buffered.lock().poll_flush(context)) {
                (Poll::Pending, Poll::Ready(Err(error))) => Poll::Ready(Err(error)),
                (ended, _) => ended.map(Ok),
            }
        })
        .await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for JoinedWrites<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for JoinedWrites<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(self: Pin<&mut Self>, context: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let mut buffered = self.0.lock();
        if buffered.unsent.len() == JOINED_LIMIT_BYTES {
            ready!(buffered.poll_send(context))?;
        }
        if buffered.unsent.is_empty() {
            buffered.unsent = new_buffer();
        }
        let before = buffered.unsent.len();
        for part in parts {
            let room = JOINED_LIMIT_BYTES - buffered.unsent.len();
            buffered.unsent.extend_from_slice(&part[..part.len().min(room)]);
        }
        Poll::Ready(Ok(buffered.unsent.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.0.lock();
        ready!(buffered.poll_send(context))?;
        Pin::new(&mut buffered.stream).poll_shutdown(context)
    }
}

fn new_buffer() -> BytesMut {
    let mut buffer = BytesMut::with_capacity(BUFFER_OFFSET_BYTES + JOINED_LIMIT_BYTES);
    buffer.resize(BUFFER_OFFSET_BYTES, 0);
    buffer.advance(BUFFER_OFFSET_BYTES);
    buffer
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn bytes_are_sent_when_the_connection_waits() {
        let (server, mut client) = duplex(100);
        let received = JoinedWrites::drive(server, |mut server| async move {
            server.write_u8(7).await.unwrap();
            server.flush().await.unwrap();
            assert!(client.read_u8().now_or_never().is_none());
            client.read_u8().await.unwrap()
        });
        assert_eq!(received.await.unwrap(), 7);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_slow_client_slows_the_writer_and_gets_every_byte() {
        let (server, mut client) = duplex(1000);
        let bytes: Vec<u8> = (0..=250).cycle().take(20 * JOINED_LIMIT_BYTES + 1).collect();
        let sent = bytes.clone();
        let mut writing = Box::pin(JoinedWrites::drive(server, |mut server| async move {
            server.write_all(&sent).await.unwrap();
            assert!(server.0.lock().unsent.len() <= JOINED_LIMIT_BYTES);
            server.shutdown().await.unwrap();
        }));
        assert!((0..100).all(|_| writing.as_mut().now_or_never().is_none()));
        let writing = tokio::spawn(writing);
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        writing.await.unwrap().unwrap();
        assert!(received == bytes);
    }

    #[tokio::test]
    async fn a_failed_write_ends_the_connection() {
        let server = duplex(100).0;
        let ended = JoinedWrites::drive(server, |mut server| async move {
            server.write_u8(7).await.unwrap();
            std::future::pending::<()>().await;
        });
        assert_eq!(ended.await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
