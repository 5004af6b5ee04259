//! The sockets through which a process uses the simulated network.

use std::{
    future::poll_fn,
    io::{self, ErrorKind, IoSlice},
    net::{IpAddr, SocketAddr},
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Buf;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use trireme_system::{Connection, Listener};

use super::{
    EndpointId, OpenPort, SharedNetwork,
    endpoint::{Endpoint, Phase},
};

pub struct Port {
    shared: SharedNetwork,
    address: SocketAddr,
    id: u64,
}

impl Port {
    pub fn open(shared: SharedNetwork, address: SocketAddr) -> io::Result<Self> {
        let mut network = shared.lock();
        if network.ports.contains_key(&address) {
            return Err(ErrorKind::AddrInUse.into());
        }
        let id = network.new_id();
        network.ports.insert(address, OpenPort { id, ..OpenPort::default() });
        drop(network);
        Ok(Self { shared, address, id })
    }

    fn poll_accept(&self, context: &Context<'_>) -> Poll<(Box<dyn Connection>, SocketAddr)> {
        let mut network = self.shared.lock();
        let Some(port) = network.ports.get_mut(&self.address) else { return Poll::Pending };
        let Some(id) = port.waiting.pop_front() else {
            port.acceptor = Some(context.waker().clone());
            return Poll::Pending;
        };
        let client = network.endpoints[&id].remote;
        Poll::Ready((Box::new(Stream { shared: self.shared.clone(), id, local: self.address }), client))
    }
}

impl Listener for Port {
    fn local_addr(&self) -> SocketAddr {
        self.address
    }

    fn accept(&self) -> BoxFuture<'_, (Box<dyn Connection>, SocketAddr)> {
        Box::pin(poll_fn(|context| self.poll_accept(context)))
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        let mut network = self.shared.lock();
        if network.ports.get(&self.address).is_some_and(|port| port.id == self.id) {
            for id in network.ports.remove(&self.address).unwrap_or_default().waiting {
                network.close(id);
            }
        }
    }
}

pub struct Stream {
    shared: SharedNetwork,
    id: EndpointId,
    local: SocketAddr,
}

impl Stream {
    pub async fn connect(shared: SharedNetwork, from: IpAddr, to: SocketAddr) -> io::Result<Self> {
        let id = shared.lock().connect(from, to);
        let local = shared.lock().endpoints[&id].local;
        let stream = Self { shared, id, local };
        let connected = poll_fn(|context| {
            stream.with_endpoint(|endpoint| match endpoint.phase {
                Phase::Open => Poll::Ready(Ok(())),
                Phase::Failed(error) => Poll::Ready(Err(error)),
                Phase::Connecting => {
                    endpoint.writer = Some(context.waker().clone());
                    Poll::Pending
                }
            })
        });
        connected.await?;
        Ok(stream)
    }

    fn with_endpoint<T>(&self, call: impl FnOnce(&mut Endpoint) -> Poll<Result<T, ErrorKind>>) -> Poll<io::Result<T>> {
        let mut network = self.shared.lock();
        // Only a machine that has lost its power forgets an open socket.
        let Some(endpoint) = network.endpoints.get_mut(&self.id) else { return Poll::Ready(Err(ErrorKind::NetworkDown.into())) };
        call(endpoint).map_err(io::Error::from)
    }

    fn send_soon(&self) {
        self.shared.lock().active.insert(self.id);
    }
}

impl Connection for Stream {
    fn local_addr(&self) -> SocketAddr {
        self.local
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.with_endpoint(|endpoint| {
            if !endpoint.received.is_empty() || endpoint.has_received_fin {
                let length = endpoint.received.len().min(buffer.remaining());
                buffer.put_slice(&endpoint.received[..length]);
                endpoint.received.advance(length);
                return Poll::Ready(Ok(()));
            }
            if let Phase::Failed(error) = endpoint.phase {
                return Poll::Ready(Err(error));
            }
            endpoint.reader = Some(context.waker().clone());
            Poll::Pending
        })
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(self: Pin<&mut Self>, context: &mut Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.send_soon();
        self.with_endpoint(|endpoint| {
            let mut written = 0;
            // Once a part has not fitted, the buffer is full and takes nothing of the later ones.
            for part in parts {
                written += endpoint.write(part)?;
            }
            if written == 0 && parts.iter().any(|part| !part.is_empty()) {
                endpoint.writer = Some(context.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(Ok(written))
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.send_soon();
        self.with_endpoint(|endpoint| {
            endpoint.shut_down();
            Poll::Ready(Ok(()))
        })
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.shared.lock().close(self.id);
    }
}
