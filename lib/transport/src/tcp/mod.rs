//! TCP connections and listeners: those of the kernel, or those of the machine that a simulator has put in its place.

mod kernel;

use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpSocket, TcpStream, ToSocketAddrs, lookup_host},
};
use trireme_system::replaced_machine;

use self::kernel::KernelConnection;

/// How many connections may wait to be accepted: the nodes of a zone reconnect at the same moment. Linux lowers it to
/// `net.core.somaxconn`.
const BACKLOG: u32 = 16_384;

/// Like [`TcpListener::bind`], which lets only 128 connections wait. Each further client would try again a second later.
///
/// # Errors
/// When the address is in use, or is not one of this machine.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// An open port.
pub enum Listener {
    Kernel(TcpListener),
    Simulated(Box<dyn trireme_system::Listener>),
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self::Kernel(listener)
    }
}

impl Listener {
    /// # Errors
    /// When the address is in use, or is not one of this machine.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        match replaced_machine() {
            None => listen(address).map(Self::Kernel),
            Some(machine) => machine.listen(address).map(Self::Simulated),
        }
    }

    /// # Errors
    /// When the socket has failed.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Kernel(listener) => listener.local_addr(),
            Self::Simulated(listener) => Ok(listener.local_addr()),
        }
    }

    /// Returns the next connection and the address of its client. Safe to cancel.
    ///
    /// # Errors
    /// When the process has no free file descriptor.
    pub async fn accept(&self) -> io::Result<(TcpConnection, SocketAddr)> {
        match self {
            Self::Kernel(listener) => listener.accept().await.map(|(stream, peer)| (TcpConnection::new(stream), peer)),
            Self::Simulated(listener) => {
                let (connection, peer) = listener.accept().await;
                Ok((TcpConnection(Socket::Simulated(connection)), peer))
            }
        }
    }

    /// From now on, the caller's runtime waits for the socket.
    ///
    /// # Errors
    /// When the runtime is shutting down.
    pub fn move_to_current_runtime(self) -> io::Result<Self> {
        match self {
            Self::Kernel(listener) => TcpListener::from_std(listener.into_std()?).map(Self::Kernel),
            Self::Simulated(_) => Ok(self),
        }
    }
}

/// Fails when the other end has not answered for 50 seconds, whether the connection is idle or not.
pub struct TcpConnection(Socket);

enum Socket {
    Kernel(KernelConnection),
    Simulated(Box<dyn trireme_system::Connection>),
}

impl TcpConnection {
    /// # Errors
    /// When nobody listens at the address.
    pub async fn connect(address: impl ToSocketAddrs) -> io::Result<Self> {
        let Some(machine) = replaced_machine() else { return TcpStream::connect(address).await.map(Self::new) };
        let address = lookup_host(address).await?.next().ok_or(io::ErrorKind::NotFound)?;
        Ok(Self(Socket::Simulated(machine.connect(address).await?)))
    }

    pub fn new(stream: TcpStream) -> Self {
        Self(Socket::Kernel(KernelConnection::new(stream)))
    }

    /// From now on, the caller's runtime waits for the socket.
    ///
    /// # Errors
    /// When the process has no free file descriptor, or in the moment of a check. The connection must be closed then.
    pub fn move_to_current_runtime(&mut self) -> io::Result<()> {
        match &mut self.0 {
            Socket::Kernel(connection) => connection.move_to_current_runtime(),
            Socket::Simulated(_) => Ok(()),
        }
    }

    /// # Errors
    /// When the connection has failed.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Socket::Kernel(connection) => connection.local_addr(),
            Socket::Simulated(connection) => Ok(connection.local_addr()),
        }
    }

    fn writer(self: Pin<&mut Self>) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match &mut self.get_mut().0 {
            Socket::Kernel(connection) => Pin::new(connection),
            Socket::Simulated(connection) => Pin::new(connection),
        }
    }
}

impl AsyncRead for TcpConnection {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Socket::Kernel(connection) => Pin::new(connection).poll_read(context, buffer),
            Socket::Simulated(connection) => Pin::new(connection).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for TcpConnection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.writer().poll_write(context, data)
    }

    fn poll_write_vectored(self: Pin<&mut Self>, context: &mut Context<'_>, data: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.writer().poll_write_vectored(context, data)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_shutdown(context)
    }
}
