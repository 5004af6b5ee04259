//! A client of an application in a local cluster, for tests and benchmarks. It makes a hundred HTTP requests a second, each on a
//! new connection, whether or not the earlier ones have ended.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::Range,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use hickory_proto::{
    op::{Message, MessageType, OpCode, Query},
    rr::{Name, RData, RecordType},
};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream, UdpSocket},
    time::{Instant, MissedTickBehavior, interval, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{layout::Layout, namespaces, spec::ClusterSpec};

const INTERVAL: Duration = Duration::from_millis(10);
/// Shorter than TCP's first retransmission, so a lost packet is a failed request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(900);
/// How much longer a request that has its connection waits, to tell a slow machine from a lost one.
const LATE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Where each node of a local cluster serves its DNS.
const NAME_SERVER: (Ipv4Addr, u16) = (Ipv4Addr::new(10, 96, 0, 10), 53);
/// Above the ports of a node, and below its NodePorts. They last for three minutes, and TIME_WAIT for one.
const SEQUENTIAL_PORTS: Range<u16> = 11_000..30_000;

/// Who chooses the source port of each connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourcePorts {
    /// The kernel, as for most clients. At this rate it starts to reuse ports after half a minute.
    Ephemeral,
    /// The caller, which reuses no port while the server may still have a socket in TIME_WAIT.
    ///
    /// When a client reuses a port, conntrack forgets the earlier connection, and source NAT may give that connection's port to a
    /// new one. The server's old socket then rejects the SYN. If the retransmitted SYN meets another such socket, the client
    /// waits a second, although no packet was lost. This happens behind any random source NAT, and has nothing to do with a
    /// fault.
    Sequential,
}

#[derive(Clone, Debug)]
pub enum Destination {
    Address(SocketAddr),
    /// Each request asks the cluster's DNS for this full name, and takes the first address.
    Name(String, u16),
}

/// What the requests have seen so far.
#[derive(Clone, Debug, Default)]
pub struct Calls {
    pub failed: usize,
    /// How many of the failed requests connected at once, but got their response only after the time limit.
    pub late: usize,
    /// When the last failure was known, and what it was.
    pub last_failure: Option<(Instant, String)>,
    /// The successful requests that began after that.
    pub streak: usize,
}

impl Calls {
    fn count(&mut self, began: Instant, result: Result<()>) {
        match result {
            Ok(()) if self.last_failure.as_ref().is_some_and(|(at, _)| *at > began) => {}
            Ok(()) => self.streak += 1,
            Err(error) => {
                self.failed += 1;
                self.last_failure = Some((Instant::now(), format!("{error:#}")));
                self.streak = 0;
            }
        }
    }
}

/// Calls until it is dropped.
pub struct Caller {
    destination: Destination,
    calls: Arc<Mutex<Calls>>,
    _stop: DropGuard,
}

impl Caller {
    /// Calls from the network of a node, or with `None` from this machine.
    ///
    /// # Errors
    /// When the cluster or the node has no such network.
    pub fn start(layout: &Layout, node: Option<&str>, destination: Destination, ports: SourcePorts) -> Result<Caller> {
        let spec = ClusterSpec::load_existing(layout)?;
        let namespace =
            node.map(|node| namespaces::path(&spec, node).context("the node has no network of its own")).transpose()?;
        let calls: Arc<Mutex<Calls>> = Arc::default();
        let stop = CancellationToken::new();
        let calling = stop.clone().run_until_cancelled_owned(keep_calling(destination.clone(), ports, calls.clone()));
        let (entered, has_entered) = std::sync::mpsc::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::spawn(move || {
            let result = namespace.as_deref().map_or(Ok(()), namespaces::enter);
            let is_inside = result.is_ok();
            if entered.send(result).is_ok() && is_inside {
                runtime.block_on(calling);
            }
        });
        has_entered.recv()??;
        Ok(Caller { destination, calls, _stop: stop.drop_guard() })
    }

    pub fn destination(&self) -> &Destination {
        &self.destination
    }

    pub fn calls(&self) -> Calls {
        self.calls.lock().clone()
    }

    /// Returns the calls so far, and counts from zero again.
    pub fn take_calls(&self) -> Calls {
        std::mem::take(&mut self.calls.lock())
    }
}

async fn keep_calling(destination: Destination, ports: SourcePorts, calls: Arc<Mutex<Calls>>) {
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for next_port in SEQUENTIAL_PORTS.cycle() {
        ticks.tick().await;
        let source_port = (ports == SourcePorts::Sequential).then_some(next_port);
        tokio::spawn(call_and_count(destination.clone(), source_port, calls.clone()));
    }
}

async fn call_and_count(destination: Destination, source_port: Option<u16>, calls: Arc<Mutex<Calls>>) {
    let began = Instant::now();
    let mut calling = pin!(call(&destination, source_port));
    if let Ok(result) = timeout(REQUEST_TIMEOUT, &mut calling).await {
        return calls.lock().count(began, result);
    }
    calls.lock().count(began, Err(anyhow!("no response in {REQUEST_TIMEOUT:?}")));
    if let Ok(Ok(())) = timeout(LATE_RESPONSE_TIMEOUT, calling).await {
        calls.lock().late += 1;
    }
}

async fn call(destination: &Destination, source_port: Option<u16>) -> Result<()> {
    let address = match destination {
        Destination::Address(address) => *address,
        Destination::Name(name, port) => SocketAddr::new(resolve(name).await?, *port),
    };
    let mut connection = timeout(REQUEST_TIMEOUT, connect(address, source_port)).await.context("no connection")??;
    connection.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
    let mut response = Vec::new();
    connection.read_to_end(&mut response).await?;
    ensure!(response.starts_with(b"HTTP/"), "the response is not HTTP");
    Ok(())
}

async fn connect(address: SocketAddr, source_port: Option<u16>) -> io::Result<TcpStream> {
    let Some(port) = source_port else { return TcpStream::connect(address).await };
    let socket = TcpSocket::new_v4()?;
    // Another caller on the same node may use this port for its own destination.
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::UNSPECIFIED, port).into())?;
    socket.connect(address).await
}

async fn resolve(name: &str) -> Result<IpAddr> {
    let mut query = Message::new(1, MessageType::Query, OpCode::Query);
    query.add_query(Query::query(Name::from_ascii(format!("{name}."))?, RecordType::A));
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    socket.send_to(&query.to_vec()?, NAME_SERVER).await?;
    let mut response = [0; 512];
    let length = socket.recv(&mut response).await?;
    let records = Message::from_vec(&response[..length])?.answers;
    let mut addresses =
        records.iter().filter_map(|record| if let RData::A(address) = record.data { Some(address.0) } else { None });
    Ok(addresses.next().with_context(|| format!("{name} has no address"))?.into())
}

#[cfg(test)]
mod tests {
    use tokio::{net::TcpListener, time::sleep};

    use super::*;

    #[tokio::test]
    async fn a_slow_answer_fails_as_late_and_a_wrong_one_only_fails() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let destination = Destination::Address(listener.local_addr().unwrap());
        for (response, late) in [("HTTP/1.0 200 OK\r\n\r\n", 1), ("", 0)] {
            let calls: Arc<Mutex<Calls>> = Arc::default();
            let serving = async {
                let (mut connection, _) = listener.accept().await.unwrap();
                connection.read_exact(&mut [0; 18]).await.unwrap();
                while calls.lock().failed == 0 {
                    sleep(INTERVAL).await;
                }
                connection.write_all(response.as_bytes()).await.unwrap();
            };
            tokio::join!(serving, call_and_count(destination.clone(), None, calls.clone()));
            let calls = calls.lock();
            assert_eq!((calls.failed, calls.late), (1, late), "{response:?}");
        }
    }
}
