//! Percent-encodes the bytes in the target of a request that nginx accepts and hyper refuses, as in `/?json={"a":1}`.
//!
//! Only the first line of a request is touched, and only when all earlier requests of the connection have been read to their
//! ends. So no body changes its length. A request that a client sends before the previous one has been read stays as it is.

use std::{
    io,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, ready},
};

use percent_encoding::percent_encode_byte;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::context::Counts;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScanPosition {
    Method,
    AfterMethod,
    Path,
    Query,
    Elsewhere,
}

pub struct Lenient<S> {
    stream: S,
    counts: Arc<Counts>,
    /// How many requests had begun before the present line.
    earlier_requests: usize,
    position: ScanPosition,
    /// What did not fit into the reader's buffer after it was encoded.
    unread: Vec<u8>,
}

impl<S> Lenient<S> {
    pub fn new(stream: S, counts: Arc<Counts>) -> Self {
        Lenient { stream, counts, earlier_requests: 0, position: ScanPosition::Method, unread: Vec::new() }
    }

    fn notice_new_request(&mut self) {
        let begun = self.counts.begun.load(Ordering::Relaxed);
        if begun != self.earlier_requests {
            self.position = ScanPosition::Elsewhere;
            if begun == self.counts.read.load(Ordering::Relaxed) && !self.counts.is_http2.load(Ordering::Relaxed) {
                self.earlier_requests = begun;
                self.position = ScanPosition::Method;
            }
        }
    }
}

/// Moves `scan` on. `None` if the bytes can stay as they are.
fn encoded(bytes: &[u8], scan: &mut ScanPosition) -> Option<Vec<u8>> {
    let mut refused = Vec::new();
    let mut end = 0;
    for (position, byte) in bytes.iter().enumerate() {
        match (*scan, byte) {
            (ScanPosition::Method, b'A'..=b'Z' | b'-') => {}
            (ScanPosition::Method, b' ') => *scan = ScanPosition::AfterMethod,
            (ScanPosition::AfterMethod, b'/') => *scan = ScanPosition::Path,
            (ScanPosition::Path, b'?') => *scan = ScanPosition::Query,
            (ScanPosition::Path, b'<' | b'>' | b'`' | 0x80..) | (ScanPosition::Query, b'<' | b'>' | b'"' | 0x80..) => {
                refused.push(position)
            }
            (ScanPosition::Path | ScanPosition::Query, b'!'..) => {}
            _ => {
                *scan = ScanPosition::Elsewhere;
                break;
            }
        }
        end = position + 1;
    }
    if !refused.is_empty() && std::str::from_utf8(&bytes[..end]).is_ok() {
        refused.retain(|position| bytes[*position].is_ascii());
    }
    if refused.is_empty() {
        return None;
    }
    let mut encoded = Vec::with_capacity(bytes.len() + 2 * refused.len());
    let mut copied = 0;
    for position in refused {
        encoded.extend(&bytes[copied..position]);
        encoded.extend(percent_encode_byte(bytes[position]).as_bytes());
        copied = position + 1;
    }
    encoded.extend(&bytes[copied..]);
    Some(encoded)
}

impl<S: AsyncRead + Unpin> AsyncRead for Lenient<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.unread.is_empty() {
            let known = buffer.filled().len();
            ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
            this.notice_new_request();
            let Some(encoded) = encoded(&buffer.filled()[known..], &mut this.position) else { return Poll::Ready(Ok(())) };
            buffer.set_filled(known);
            this.unread = encoded;
        }
        let rest = this.unread.split_off(buffer.remaining().min(this.unread.len()));
        buffer.put_slice(&std::mem::replace(&mut this.unread, rest));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Lenient<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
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
