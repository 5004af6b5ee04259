//! Bytes of another protocol in the binary messages of a WebSocket.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};

use super::{frames, messages::Messages};
use crate::streams::{
    connection::{self, Frame, FrameQueue},
    writer::MAX_FRAME_BYTES,
};

/// Connects a WebSocket with `inner` until one of them is closed.
pub(in crate::streams) async fn tunnel<Stream>(websocket: Stream, inner: DuplexStream) -> io::Result<()>
where
    Stream: AsyncRead + AsyncWrite,
{
    let (input, output, queue) = connection::split(websocket, frames::ping());
    let (reader, writer) = tokio::io::split(inner);
    let receive = receive(Messages::new(input, queue.clone()), writer);
    connection::run(receive, output, queue.clone(), frames::close(), send(reader, queue)).await
}

async fn receive(mut messages: Messages<impl AsyncRead + AsyncWrite>, mut inner: impl AsyncWrite + Unpin) -> io::Result<()> {
    while let Some(part) = messages.next().await? {
        // After an error, `inner` is closed. Its reader ends the tunnel, and what still arrives is dropped.
        let _ = inner.write_all(&part.bytes).await;
    }
    let _ = inner.shutdown().await;
    Ok(())
}

async fn send(mut inner: impl AsyncRead + Unpin, queue: FrameQueue) {
    let mut buffer = vec![0; MAX_FRAME_BYTES];
    while let Ok(length @ 1..) = inner.read(&mut buffer).await {
        if queue.send(Frame::More(frames::binary(&[&buffer[..length]]))).await.is_err() {
            return;
        }
    }
}
