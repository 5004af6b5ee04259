//! Nodes and pods without containers: each is a network namespace, and a pod's is connected by a real [`NodeNetwork`].

use std::{
    collections::BTreeSet,
    ffi::OsString,
    io::{Read, Write},
    net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    process::Command,
    sync::Arc,
    time::Duration,
};

use tempfile::TempDir;
use trireme_containers::{
    network::{Attachment, PodNetwork},
    runtime::{PodIdentity, PortMapping},
    testing::namespace::{Namespace, ip},
};
use trireme_network::{NetworkConfig, NodeNetwork, Peer};

/// How long a packet may take that is expected to arrive.
const ARRIVAL: Duration = Duration::from_secs(5);
/// How long to wait for a packet that should not arrive.
const ABSENCE: Duration = Duration::from_millis(400);

/// The port of [`serve`].
pub const PORT: u16 = 8080;

pub struct Node {
    pub machine: Namespace,
    pub address: IpAddr,
    pub ranges: Vec<String>,
    pub state: TempDir,
    encryption: Option<Vec<OsString>>,
    pub network: Arc<NodeNetwork>,
}

pub struct Pod {
    pub namespace: Namespace,
    pub id: String,
    pub addresses: Vec<IpAddr>,
}

impl Node {
    /// A node whose machine has this address already.
    pub fn new(machine: Namespace, address: &str, ranges: &[&str]) -> Node {
        let state = tempfile::tempdir().unwrap();
        let address = address.parse().unwrap();
        let network = Arc::new(NodeNetwork::open(NetworkConfig::new(state.path().to_owned(), address)).unwrap());
        let ranges = ranges.iter().map(ToString::to_string).collect();
        Node { machine, address, ranges, state, encryption: None, network }
    }

    /// Restarts the node with other settings. `encryption` is the command of user-space WireGuard.
    pub fn set_encryption(&mut self, encryption: Option<&str>) {
        self.encryption = encryption.map(|program| vec![program.into()]);
        self.restart();
    }

    /// What the node agent does at its start, when the other nodes are `peers`.
    pub fn configure(&self, peers: &[&Node]) {
        let peer = |node: &&Node| Peer {
            pod_cidrs: node.ranges.iter().map(|range| range.parse().unwrap()).collect(),
            addresses: vec![node.address],
            encryption_key: node.network.encryption_key().cloned(),
        };
        let (network, ranges) = (self.network.clone(), self.ranges.clone());
        let peers: BTreeSet<Peer> = peers.iter().map(peer).collect();
        self.machine.run(async move || {
            network.set_pod_cidrs(&ranges).await.unwrap();
            network.set_peers(peers).await.unwrap();
        });
    }

    /// Replaces the agent by a new process with the same state.
    pub fn restart(&mut self) {
        let config = NetworkConfig::new(self.state.path().to_owned(), self.address);
        self.network = Arc::new(NodeNetwork::open(NetworkConfig { encryption: self.encryption.clone(), ..config }).unwrap());
    }

    pub fn add_pod(&self, id: &str) -> Pod {
        self.add_pod_with_ports(id, Vec::new())
    }

    pub fn add_pod_with_ports(&self, id: &str, port_mappings: Vec<PortMapping>) -> Pod {
        let namespace = Namespace::create();
        let attachment = Attachment { port_mappings, ..attachment(id, &namespace) };
        let network = self.network.clone();
        let addresses = self.machine.run(async move || network.attach(&attachment).await.unwrap());
        Pod { namespace, id: id.to_owned(), addresses }
    }

    pub fn remove_pod(&self, pod: &Pod) {
        let (network, attachment) = (self.network.clone(), attachment(&pod.id, &pod.namespace));
        self.machine.run(async move || network.detach(&attachment).await.unwrap());
    }
}

pub fn attachment(id: &str, namespace: &Namespace) -> Attachment {
    let pod = PodIdentity { namespace: "default".to_owned(), name: id.to_owned(), uid: id.to_owned() };
    Attachment {
        sandbox_id: id.to_owned(),
        pod,
        namespace: Some(namespace.path()),
        port_mappings: Vec::new(),
        bandwidth: Default::default(),
    }
}

impl Pod {
    pub fn address(&self) -> IpAddr {
        self.addresses[0]
    }
}

/// Serves TCP connections in the namespace until the test ends: sends the client's address, then returns what the client sends.
pub fn serve(namespace: &Namespace) {
    let listener = namespace.run(async || TcpListener::bind(("::", PORT)).unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            std::thread::spawn(move || {
                let client = stream.peer_addr().unwrap().ip().to_canonical();
                let _ = writeln!(stream, "{client}");
                let _ = std::io::copy(&mut stream.try_clone().unwrap(), &mut stream);
            });
        }
    });
}

/// Connects from the namespace to [`serve`]. Returns the connection, and the address that the server sees.
pub fn connect(from: &Namespace, server: SocketAddr) -> Option<(TcpStream, IpAddr)> {
    from.run(async move || {
        let mut stream = TcpStream::connect_timeout(&server, ARRIVAL).ok()?;
        stream.set_read_timeout(Some(ARRIVAL)).unwrap();
        let mut line = String::new();
        while !line.ends_with('\n') {
            let mut byte = [0];
            stream.read_exact(&mut byte).ok()?;
            line.push(char::from(byte[0]));
        }
        Some((stream, line.trim().parse().unwrap()))
    })
}

/// The address that the server in another namespace sees.
pub fn seen_as(from: &Namespace, server: IpAddr) -> IpAddr {
    connect(from, SocketAddr::new(server, PORT)).unwrap_or_else(|| panic!("no response from {server}")).1
}

/// Whether a connection still carries data.
pub fn is_alive(stream: &mut TcpStream) -> bool {
    let mut response = [0; 4];
    stream.write_all(b"ping").is_ok() && stream.read_exact(&mut response).is_ok() && response == *b"ping"
}

/// Whether a datagram with this source address and size arrives.
pub fn datagram_arrives(from: &Namespace, source: IpAddr, to: &Namespace, target: IpAddr, size: usize) -> bool {
    let receiver = to.run(async move || UdpSocket::bind((target, 0)).unwrap());
    let address = receiver.local_addr().unwrap();
    from.run(async move || UdpSocket::bind((source, 0)).unwrap().send_to(&vec![0; size], address).unwrap());
    receiver.set_read_timeout(Some(ABSENCE)).unwrap();
    receiver.recv_from(&mut vec![0; size]).is_ok()
}

/// Runs a program in the namespace, and returns what it prints.
pub fn output(namespace: &Namespace, command: &str) -> String {
    let words = ["netns", "exec", &namespace.name].into_iter().chain(command.split_whitespace());
    let output = Command::new("ip").args(words).output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Connects machines by a switch, each with an address of its own. The switch is a bridge in another namespace, as in a local
/// cluster. `filters` is whether it passes bridged packets to the firewall, as on machines where `br_netfilter` is loaded.
pub fn switch(machines: &[(&Namespace, &str)], filters: bool) -> Namespace {
    let switch = Namespace::create();
    output(&switch, &format!("sysctl -w net.bridge.bridge-nf-call-iptables={}", u8::from(filters)));
    ip(&format!("-n {} link add switch type bridge", switch.name));
    ip(&format!("-n {} link set switch up", switch.name));
    for (index, (machine, address)) in machines.iter().enumerate() {
        ip(&format!("-n {} link add port{index} type veth peer name eth0 netns {}", switch.name, machine.name));
        ip(&format!("-n {} link set port{index} master switch up", switch.name));
        ip(&format!("-n {} addr add {address} dev eth0 nodad", machine.name));
        ip(&format!("-n {} link set eth0 up", machine.name));
    }
    switch
}
