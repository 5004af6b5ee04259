//! TCP connections that notice when the other end has vanished: its machine lost power, or a firewall forgot the connection.
//!
//! While a connection is idle, the kernel's keep-alive finds out. While data is on its way, the kernel would repeat it for a
//! quarter of an hour. `TCP_USER_TIMEOUT` shortens that, but it also ends connections whose other end answers and only does not
//! read for a while: a log in a pager, or the input of a database that is busy. So a task looks at the responses of the other end
//! instead.

use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    os::fd::{AsFd, AsRawFd},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use nix::{
    errno::Errno,
    getsockopt_impl, libc,
    sys::socket::{
        Shutdown, getsockopt, setsockopt, shutdown,
        sockopt::{KeepAlive, TcpKeepCount, TcpKeepIdle, TcpKeepInterval},
    },
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    time::sleep,
};
use tokio_util::task::AbortOnDropHandle;

/// How long a connection may be idle before the kernel asks the other end for a sign of life.
const IDLE: Duration = Duration::from_secs(15);
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const UNANSWERED_PROBES: u32 = 3;
/// How often the task looks at a connection. It ends one that was silent twice in a row.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const SILENCE_LIMIT: Duration = Duration::from_secs(30);

/// Fails when the other end has not answered for 50 seconds, whether the connection is idle or not.
pub struct KernelConnection {
    reader: OwnedReadHalf,
    writer: Arc<OwnedWriteHalf>,
    _watch: AbortOnDropHandle<()>,
}

impl KernelConnection {
    pub fn new(stream: TcpStream) -> Self {
        // Messages are small, and must not wait for more data. The connection works without these options, too.
        let _ = stream.set_nodelay(true);
        if let Err(error) = enable_keep_alive(&stream) {
            tracing::debug!(%error, "failed to set the keep-alive of a connection");
        }
        let (reader, writer) = stream.into_split();
        let writer = Arc::new(writer);
        let watched = Arc::downgrade(&writer);
        let watch = tokio::spawn(async move {
            let mut was_silent = false;
            loop {
                sleep(CHECK_INTERVAL).await;
                let Some(writer) = watched.upgrade() else { return };
                let socket: &TcpStream = OwnedWriteHalf::as_ref(&writer);
                let is_silent = getsockopt(socket, Information).is_ok_and(TcpInformation::is_silent);
                if is_silent && was_silent {
                    // Wakes the tasks that read or write.
                    let _ = shutdown(socket.as_raw_fd(), Shutdown::Both);
                    return;
                }
                was_silent = is_silent;
            }
        });
        Self { reader, writer, _watch: AbortOnDropHandle::new(watch) }
    }

    /// From now on, the caller's runtime waits for the socket.
    ///
    /// # Errors
    /// When the process has no free file descriptor, or in the moment of a check. The connection must be closed then.
    pub fn move_to_current_runtime(&mut self) -> io::Result<()> {
        let copy = self.reader.as_ref().as_fd().try_clone_to_owned()?;
        let former = std::mem::replace(self, Self::new(TcpStream::from_std(copy.into())?));
        // Dropping the writer would end the stream of the copy, too.
        Arc::into_inner(former.writer).map(OwnedWriteHalf::forget).ok_or_else(|| io::Error::other("the socket is being checked"))
    }

    /// # Errors
    /// When the connection has failed.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.reader.local_addr()
    }
}

fn enable_keep_alive(stream: &TcpStream) -> Result<(), Errno> {
    setsockopt(stream, KeepAlive, &true)?;
    setsockopt(stream, TcpKeepIdle, &seconds(IDLE))?;
    setsockopt(stream, TcpKeepInterval, &seconds(PROBE_INTERVAL))?;
    setsockopt(stream, TcpKeepCount, &UNANSWERED_PROBES)
}

/// The first fields of `struct tcp_info` (tcp(7)).
#[derive(Clone, Copy, Debug)]
#[repr(C)]
struct TcpInformation {
    bytes: [u8; 8],
    numbers: [u32; 13],
}

#[derive(Clone, Copy)]
struct Information;

getsockopt_impl!(
    Information,
    libc::IPPROTO_TCP,
    libc::TCP_INFO,
    TcpInformation,
    nix::sys::socket::sockopt::GetStruct<TcpInformation>
);

impl TcpInformation {
    /// Whether the other end owes a response and has sent none for a while. One that does not read still answers the kernel's
    /// questions whether it has room for more data, but these may be two minutes apart.
    fn is_silent(self) -> bool {
        let [_, _, repetitions, unanswered_probes, ..] = self.bytes;
        let [.., last_response_ms] = self.numbers;
        (repetitions > 0 || unanswered_probes > 0) && Duration::from_millis(last_response_ms.into()) >= SILENCE_LIMIT
    }
}

impl AsyncRead for KernelConnection {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reader).poll_read(context, buffer)
    }
}

impl KernelConnection {
    fn poll_write_with(
        &self,
        context: &mut Context<'_>,
        write: impl Fn(&OwnedWriteHalf) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        let socket: &TcpStream = OwnedWriteHalf::as_ref(&self.writer);
        loop {
            ready!(socket.poll_write_ready(context))?;
            match write(&self.writer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }
}

impl AsyncWrite for KernelConnection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_with(context, |writer| writer.try_write(data))
    }

    fn poll_write_vectored(self: Pin<&mut Self>, context: &mut Context<'_>, data: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.poll_write_with(context, |writer| writer.try_write_vectored(data))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        let socket: &TcpStream = OwnedWriteHalf::as_ref(&self.writer);
        Poll::Ready(shutdown(socket.as_raw_fd(), Shutdown::Write).map_err(io::Error::from))
    }
}

fn seconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_secs()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    async fn pair() -> (KernelConnection, KernelConnection) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let client = KernelConnection::new(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        (client, KernelConnection::new(listener.accept().await.unwrap().0))
    }

    #[tokio::test]
    async fn each_direction_is_closed_separately() {
        let (mut client, mut server) = pair().await;
        let request = vec![7; 10_000_000];
        let send = async {
            client.write_all(&request).await.unwrap();
            client.shutdown().await.unwrap();
            let mut response = String::new();
            client.read_to_string(&mut response).await.unwrap();
            response
        };
        let response = async {
            let mut received = Vec::new();
            server.read_to_end(&mut received).await.unwrap();
            server.write_all(received.len().to_string().as_bytes()).await.unwrap();
            drop(server);
        };
        assert_eq!(tokio::join!(send, response).0, "10000000");
    }

    #[tokio::test]
    async fn the_kernel_says_when_the_other_end_has_answered() {
        let (mut client, _server) = pair().await;
        client.write_all(b"x").await.unwrap();
        sleep(Duration::from_millis(50)).await;
        let socket: &TcpStream = OwnedWriteHalf::as_ref(&client.writer);
        let information = getsockopt(socket, Information).unwrap();
        assert_eq!(information.bytes[0], 1, "the state is ESTABLISHED");
        assert!((1..5000).contains(&information.numbers[12]), "{information:?}");
        assert!(getsockopt(socket, KeepAlive).unwrap());
    }

    #[test]
    fn only_a_peer_that_owes_a_response_is_silent() {
        let is_silent = |repetitions, unanswered_probes, last_response_s: u32| {
            let mut information = TcpInformation { bytes: [0; 8], numbers: [0; 13] };
            information.bytes[2..4].copy_from_slice(&[repetitions, unanswered_probes]);
            information.numbers[12] = last_response_s * 1000;
            information.is_silent()
        };
        assert!(is_silent(3, 0, 31) && is_silent(0, 1, 31));
        assert!(!is_silent(0, 0, 3600), "it does not read, and has answered the last question");
        assert!(!is_silent(3, 0, 5), "the network loses much");
    }
}
