//! Some servers, such as Python's, close a TLS connection without saying so. Go reads that as an ordinary end, and rustls as an
//! error. HTTP still notices a cut response if that has a length or chunks.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

struct LenientEnd<Reader>(Reader);

pub fn wrap(stream: impl AsyncRead + AsyncWrite + Send + Unpin) -> impl AsyncRead + AsyncWrite + Send + Unpin {
    let (reader, writer) = tokio::io::split(stream);
    tokio::io::join(LenientEnd(reader), writer)
}

impl<Reader: AsyncRead + Unpin> AsyncRead for LenientEnd<Reader> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.0).poll_read(context, buffer) {
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            other => other,
        }
    }
}
