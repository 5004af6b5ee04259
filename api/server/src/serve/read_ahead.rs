//! Notices that a client has left while its connection waits. The end of a stream shows only after all that was sent before it.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// The largest TLS record, which is more than a client sends before the server's first answer.
const MAX_EARLY_BYTES: usize = 16 << 10;

/// A stream whose first reads return what [`Self::closed`] has read.
pub struct ReadAhead<S> {
    stream: S,
    early: BytesMut,
}

impl<S: AsyncRead + Unpin> ReadAhead<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, early: BytesMut::new() }
    }

    pub fn get_mut(&mut self) -> &mut S {
        &mut self.stream
    }

    /// Returns when the other end has closed the connection. Cancelling it loses nothing.
    pub async fn closed(&mut self) {
        while self.early.len() < MAX_EARLY_BYTES {
            if matches!(self.stream.read_buf(&mut self.early).await, Ok(0) | Err(_)) {
                return;
            }
        }
        std::future::pending().await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.early.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        }
        let count = self.early.len().min(buffer.remaining());
        buffer.put_slice(&self.early.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn the_end_is_noticed_behind_unread_bytes_and_these_are_kept() {
        let (mut client, server) = tokio::io::duplex(64);
        let mut server = ReadAhead::new(server);
        client.write_all(b"hello").await.unwrap();
        assert!(server.closed().now_or_never().is_none());
        drop(client);
        server.closed().await;
        let mut read = String::new();
        server.read_to_string(&mut read).await.unwrap();
        assert_eq!(read, "hello");
    }
}
