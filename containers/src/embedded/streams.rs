//! The streams of a process that the shim has sent, as asynchronous readers and writers.

use std::{
    io,
    os::fd::OwnedFd,
    pin::Pin,
    task::{Context, Poll, ready},
};

use rustix::{
    io::Errno,
    termios::{Winsize, tcsetwinsize},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf, unix::AsyncFd},
    net::unix::OwnedWriteHalf,
    sync::mpsc,
};
use trireme_transport::streams::TerminalSize;

/// One end of a pipe, or a terminal. Dropping it closes it.
pub struct Descriptor(Option<AsyncFd<OwnedFd>>);

impl Descriptor {
    /// `descriptor` must not block.
    #[allow(unsafe_code)]
    pub fn new(descriptor: OwnedFd) -> io::Result<Descriptor> {
        // SAFETY: the descriptor stays open and the same as long as the `AsyncFd` has it.
        Ok(Descriptor(Some(unsafe { AsyncFd::register(descriptor) }?)))
    }

    /// Reads what is there without waiting. Returns 0 if there is nothing.
    pub fn read_available(&self, buffer: &mut [u8]) -> usize {
        self.0.as_ref().and_then(|file| rustix::io::read(file, buffer).ok()).unwrap_or(0)
    }
}

impl AsyncRead for Descriptor {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Some(file) = &self.0 else { return Poll::Ready(Ok(())) };
        loop {
            let mut ready = ready!(file.poll_read_ready(context))?;
            let is_closed = ready.ready().is_read_closed();
            let unfilled = buffer.initialize_unfilled();
            match ready.try_io(|file| Ok(rustix::io::read(file, &mut *unfilled)?)) {
                Ok(Ok(count)) => {
                    buffer.advance(count);
                    return Poll::Ready(Ok(()));
                }
                // A terminal that no process has open.
                Ok(Err(error)) if error.raw_os_error() == Some(Errno::IO.raw_os_error()) => return Poll::Ready(Ok(())),
                Ok(Err(error)) => return Poll::Ready(Err(error)),
                // A terminal that was closed once counts as ready from then on, so this loop would never wait.
                Err(_would_block) if is_closed => return Poll::Ready(Ok(())),
                Err(_would_block) => {}
            }
        }
    }
}

impl AsyncWrite for Descriptor {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Some(file) = &self.0 else { return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())) };
        loop {
            let mut ready = ready!(file.poll_write_ready(context))?;
            let is_closed = ready.ready().is_write_closed();
            match ready.try_io(|file| Ok(rustix::io::write(file, bytes)?)) {
                Ok(result) => return Poll::Ready(result),
                Err(_would_block) if is_closed => return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
                Err(_would_block) => {}
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0 = None;
        Poll::Ready(Ok(()))
    }
}

/// The input of a container that a client is attached to. Other processes may have it open too, so the shim must learn when this
/// client's input has ended.
pub struct AttachedInput(Option<(Descriptor, OwnedWriteHalf)>);

impl AttachedInput {
    /// Closes `connection`, its direction of the connection to the shim, at the end of the input.
    pub fn new(stdin: Descriptor, connection: OwnedWriteHalf) -> AttachedInput {
        AttachedInput(Some((stdin, connection)))
    }
}

impl AsyncWrite for AttachedInput {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.0 {
            Some((stdin, _)) => Pin::new(stdin).poll_write(context, bytes),
            None => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0 = None;
        Poll::Ready(Ok(()))
    }
}

/// Sets the size of the terminal to what is sent.
pub fn resizer(terminal: OwnedFd) -> mpsc::Sender<TerminalSize> {
    let (sender, mut sizes) = mpsc::channel::<TerminalSize>(1);
    tokio::spawn(async move {
        while let Some(size) = sizes.recv().await {
            let size = Winsize { ws_row: size.height, ws_col: size.width, ws_xpixel: 0, ws_ypixel: 0 };
            if let Err(error) = tcsetwinsize(&terminal, size) {
                tracing::debug!(%error, "failed to resize a terminal");
            }
        }
    });
    sender
}
