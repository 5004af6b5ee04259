//! A network whose links can be cut: connections go through relays that can stop forwarding.

use std::{
    collections::{HashMap, HashSet},
    io,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    net::TcpStream,
    sync::watch,
};
use trireme_consensus::{Dialer, PeerStream};
use trireme_primitives::member::MemberId;

/// A direction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Way {
    /// To the member that was dialled.
    Out,
    /// To the member that dialled.
    Back,
}

/// One direction of all connections that the first member opened to the second.
type Link = (MemberId, MemberId, Way);

/// The links between members.
#[derive(Clone)]
pub struct Links {
    /// These links forward nothing. Nothing is closed or lost: bytes wait until the link is open again.
    cut: Arc<watch::Sender<HashSet<Link>>>,
    /// The number of opened connections, so that a test can see that the network was used.
    dialled: Arc<Mutex<usize>>,
    /// For each member, the address of every attempt to connect to it.
    attempts: Arc<Mutex<HashMap<MemberId, Vec<String>>>>,
}

impl Links {
    pub fn new() -> Self {
        Self { cut: Arc::new(watch::Sender::new(HashSet::new())), dialled: Arc::default(), attempts: Arc::default() }
    }

    /// Cuts all links between `member` and `others`, in both directions.
    pub fn isolate(&self, member: MemberId, others: &[MemberId]) {
        for other in others.iter().filter(|other| **other != member) {
            for way in [Way::Out, Way::Back] {
                self.hold(member, *other, way);
                self.hold(*other, member, way);
            }
        }
    }

    /// Stops one direction of the connections from `dialler` to `target`.
    pub fn hold(&self, dialler: MemberId, target: MemberId, way: Way) {
        self.cut.send_modify(|cut| {
            cut.insert((dialler, target, way));
        });
    }

    /// Opens again what [`Links::hold`] stopped.
    pub fn release(&self, dialler: MemberId, target: MemberId, way: Way) {
        self.cut.send_modify(|cut| {
            cut.remove(&(dialler, target, way));
        });
    }

    pub fn heal(&self) {
        self.cut.send_replace(HashSet::new());
    }

    pub fn dialled(&self) -> usize {
        *self.dialled.lock().unwrap()
    }

    /// The number of attempts to connect to `target`.
    pub fn attempts(&self, target: MemberId) -> usize {
        self.attempted_addresses(target).len()
    }

    pub fn attempted_addresses(&self, target: MemberId) -> Vec<String> {
        self.attempts.lock().unwrap().get(&target).cloned().unwrap_or_default()
    }

    pub fn dialer(&self, from: MemberId) -> Arc<dyn Dialer> {
        Arc::new(LinkDialer { from, links: self.clone() })
    }
}

struct LinkDialer {
    from: MemberId,
    links: Links,
}

#[async_trait]
impl Dialer for LinkDialer {
    async fn dial(&self, target: MemberId, address: &str) -> io::Result<Box<dyn PeerStream>> {
        self.links.attempts.lock().unwrap().entry(target).or_default().push(address.to_owned());
        let mut cut = self.links.cut.subscribe();
        // Connecting over a cut link hangs, like a SYN without a response.
        wait_open(&mut cut, (self.from, target, Way::Out)).await;
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        *self.links.dialled.lock().unwrap() += 1;
        let (near, far) = tokio::io::duplex(1 << 20);
        let (far_read, far_write) = tokio::io::split(far);
        let (read, write) = stream.into_split();
        let out = relay(far_read, write, cut.clone(), (self.from, target, Way::Out));
        let back = relay(read, far_write, cut, (self.from, target, Way::Back));
        tokio::spawn(async move {
            // When one direction ends, the whole connection does.
            tokio::select! {
                () = out => {}
                () = back => {}
            }
        });
        let near: DuplexStream = near;
        Ok(Box::new(near))
    }
}

async fn wait_open(cut: &mut watch::Receiver<HashSet<Link>>, link: Link) {
    // The sender exists as long as the links.
    let _ = cut.wait_for(|cut| !cut.contains(&link)).await;
}

async fn relay(
    mut from: impl AsyncReadExt + Unpin,
    mut to: impl AsyncWriteExt + Unpin,
    mut cut: watch::Receiver<HashSet<Link>>,
    link: Link,
) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(count) = from.read(&mut buffer).await {
        if count == 0 {
            break;
        }
        wait_open(&mut cut, link).await;
        if to.write_all(&buffer[..count]).await.is_err() {
            break;
        }
    }
}
