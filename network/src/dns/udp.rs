//! Answers queries over UDP, on a thread of its own: names resolve quickly while the node agent is busy.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use nix::sys::socket::{setsockopt, sockopt::RcvBufForce};
use tokio::runtime::Handle;

use super::{
    dispatch::{Dispatched, dispatch},
    handler::{Handler, Reuse},
    quota::Quota,
    recent::RecentResponses,
    request::{MAX_QUERY_BYTES, Transport},
};

/// For the queries that arrive while others are answered. The kernel's default is enough for about 300.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;
/// The pause after an error of the socket that would come again at once.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// Stops and closes its socket when it is dropped.
pub struct UdpServer {
    address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl UdpServer {
    pub fn start(socket: UdpSocket, handler: Arc<Handler>, waiting: Arc<Quota>) -> io::Result<UdpServer> {
        if let Err(error) = setsockopt(&socket, RcvBufForce, &RECEIVE_BUFFER_BYTES) {
            tracing::debug!(%error, "failed to enlarge the buffer for DNS queries");
        }
        let address = socket.local_addr()?;
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stopping = is_stopped.clone();
        let runtime = Handle::current();
        let work = move || serve(&Arc::new(socket), &handler, &waiting, &runtime, &stopping);
        let thread = thread::Builder::new().name("dns".to_owned()).spawn(work)?;
        Ok(UdpServer { address, is_stopped, thread: Some(thread) })
    }
}

impl Drop for UdpServer {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Release);
        // An empty message wakes the thread.
        let bind_to = SocketAddr::new(self.address.ip(), 0);
        let woken = UdpSocket::bind(bind_to).and_then(|socket| socket.send_to(&[], self.address));
        match woken {
            // Otherwise the next server could not use the same address.
            Ok(_) => drop(self.thread.take().map(JoinHandle::join)),
            Err(error) => tracing::debug!(%error, "failed to stop a DNS server; it stops after the next query"),
        }
    }
}

/// The blocking receive loop of one thread. Repeated queries are served from a cache of recent responses. Queries that must be
/// forwarded are handed to `runtime`, so that they do not block this thread. `is_stopped` is checked only after a receive
/// returns.
fn serve(socket: &Arc<UdpSocket>, handler: &Arc<Handler>, waiting: &Arc<Quota>, runtime: &Handle, is_stopped: &AtomicBool) {
    let mut buffer = [0; MAX_QUERY_BYTES];
    let mut recent = RecentResponses::new(handler.zone.clone());
    loop {
        let received = socket.recv_from(&mut buffer);
        if is_stopped.load(Ordering::Acquire) {
            return;
        }
        let (length, client) = match received {
            Ok(received) => received,
            Err(error) => {
                tracing::warn!(%error, "failed to receive DNS queries; retrying");
                thread::sleep(ERROR_PAUSE);
                continue;
            }
        };
        let query = &buffer[..length];
        if let Some(response) = recent.get(query) {
            send(socket, response, client);
            continue;
        }
        match dispatch(handler, waiting, query, client, Transport::Udp) {
            Dispatched::Never => {}
            Dispatched::Now(reply) => {
                send(socket, &reply.message, client);
                if reply.reuse == Reuse::UntilZoneChanges {
                    recent.insert(query, reply.message);
                }
            }
            Dispatched::Later { pending, share } => {
                let socket = Arc::downgrade(socket);
                let handler = handler.clone();
                runtime.spawn(async move {
                    let response = handler.finish(pending).await;
                    // The server may have stopped meanwhile.
                    if let Some(socket) = socket.upgrade() {
                        send(&socket, &response, client);
                    }
                    drop(share);
                });
            }
        }
    }
}

fn send(socket: &UdpSocket, response: &[u8], client: SocketAddr) {
    if let Err(error) = socket.send_to(response, client) {
        tracing::debug!(%client, %error, "failed to send a response");
    }
}
