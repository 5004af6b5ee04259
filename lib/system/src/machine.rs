//! The interface of a machine that takes the place of the real one.

use std::{cell::RefCell, io, net::SocketAddr, sync::Arc};

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// The network and the disk of one machine.
pub trait Machine: Send + Sync {
    /// # Errors
    /// When the address is in use.
    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>>;

    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Box<dyn Connection>>>;

    /// Takes as long as one piece of blocking work. The work itself then takes no time.
    fn wait_for_disk(&self) -> BoxFuture<'static, ()>;
}

/// A TCP port. Dropping it closes the port.
pub trait Listener: Send + Sync {
    fn local_addr(&self) -> SocketAddr;

    /// Returns the next connection and the address of its client. Safe to cancel.
    fn accept(&self) -> BoxFuture<'_, (Box<dyn Connection>, SocketAddr)>;
}

/// One end of a TCP connection. It fails when the other end has been silent for 45 seconds.
pub trait Connection: AsyncRead + AsyncWrite + Send + Sync + Unpin {
    fn local_addr(&self) -> SocketAddr;
}

thread_local! {
    static MACHINE: RefCell<Option<Arc<dyn Machine>>> = const { RefCell::new(None) };
}

/// Sets the machine on which the code of this thread runs. `None` is the real one.
pub fn replace_machine(machine: Option<Arc<dyn Machine>>) {
    MACHINE.set(machine);
}

/// `None` on the real machine.
pub fn replaced_machine() -> Option<Arc<dyn Machine>> {
    MACHINE.try_with(|machine| machine.borrow().clone()).ok().flatten()
}
