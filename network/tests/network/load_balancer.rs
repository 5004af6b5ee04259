//! Nodes take turns in answering for an address. Each node is a network namespace on this machine, and all are connected by a
//! bridge in another one. Needs root, iproute2 and nftables.

use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream},
    thread,
    time::Duration,
};

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use trireme_containers::testing::namespace::{Namespace, ip};
use trireme_network::load_balancer::{Candidacy, Rank, announce};
use trireme_primitives::ip_cidr::IpCidr;

use crate::support::{output, switch};

const IPV4: IpAddr = IpAddr::V4(Ipv4Addr::new(172, 30, 9, 200));
const IPV6: IpAddr = IpAddr::V6(Ipv6Addr::new(0xfd00, 9, 0, 0, 0, 0, 0, 0x200));
const ADDRESSES: [IpAddr; 2] = [IPV4, IPV6];

/// A node whose Service has one endpoint, which answers with the node's number.
struct Node {
    machine: Namespace,
    number: u8,
    ranks: watch::Sender<Option<BTreeMap<IpAddr, Candidacy>>>,
    stop: CancellationToken,
    agent: Option<thread::JoinHandle<()>>,
}

impl Node {
    fn start(machine: Namespace, number: u8) -> Self {
        // What the rules for Services do: port 80 of the address leads to an endpoint, and port 8080 to nothing.
        output(&machine, &format!("ip addr add fd00:9::{number}/64 dev eth0 nodad"));
        for (ip, address, endpoint) in [("ip", IPV4, format!("172.30.9.{number}")), ("ip6", IPV6, format!("[fd00:9::{number}]"))]
        {
            output(&machine, &format!("nft add table {ip} services"));
            output(&machine, &format!("nft add chain {ip} services nat {{ type nat hook prerouting priority -100 ; }}"));
            output(
                &machine,
                &format!("nft add rule {ip} services nat {ip} daddr {address} tcp dport 80 dnat to {endpoint}:8080"),
            );
        }
        drop(machine.spawn(async move || {
            let listener = TcpListener::bind((Ipv6Addr::UNSPECIFIED, 8080)).unwrap();
            for connection in listener.incoming() {
                drop(connection.and_then(|mut connection| connection.write_all(&[number])));
            }
        }));
        let mut node = Self { machine, number, ranks: watch::Sender::new(None), stop: CancellationToken::new(), agent: None };
        node.start_agent();
        node
    }

    fn start_agent(&mut self) {
        self.stop = CancellationToken::new();
        let own = IpAddr::from([172, 30, 9, self.number]);
        let (ranks, stop) = (self.ranks.subscribe(), self.stop.clone());
        self.agent = Some(self.machine.spawn(async move || announce(own, ranks, stop).await));
    }

    fn stop_agent(&mut self) {
        self.stop.cancel();
        self.agent.take().unwrap().join().unwrap();
    }

    fn set_rank(&self, rank: Rank) {
        self.ranks
            .send_replace(Some(BTreeMap::from(ADDRESSES.map(|address| (address, Candidacy { rank, ..Candidacy::default() })))));
    }
}

/// Three nodes, and the switch between them, which is a client too.
fn start() -> (Namespace, Vec<Node>) {
    let machines = [Namespace::create(), Namespace::create(), Namespace::create()];
    let addresses = ["172.30.9.1/24", "172.30.9.2/24", "172.30.9.3/24"];
    let switch = switch(&machines.iter().zip(addresses).collect::<Vec<_>>(), false);
    ip(&format!("-n {} addr add 172.30.9.100/24 dev switch", switch.name));
    ip(&format!("-n {} addr add fd00:9::100/64 dev switch nodad", switch.name));
    let nodes: Vec<Node> = machines.into_iter().zip(1..).map(|(machine, number)| Node::start(machine, number)).collect();
    nodes.iter().zip([0, 1, 2]).for_each(|(node, rank)| node.set_rank(rank));
    switch.run(async || wait_for(1, Duration::from_secs(10)));
    (switch, nodes)
}

/// The numbers of the nodes that answer at the two addresses.
fn ask() -> [Option<u8>; 2] {
    ADDRESSES.map(ask_at)
}

fn ask_at(address: IpAddr) -> Option<u8> {
    let mut connection = TcpStream::connect_timeout(&SocketAddr::new(address, 80), Duration::from_millis(50)).ok()?;
    connection.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let mut response = [0];
    connection.read_exact(&mut response).ok().map(|()| response[0])
}

/// Asks until `node` answers. Returns how long that took.
fn wait_for(node: u8, limit: Duration) -> Duration {
    let began = tokio::time::Instant::now();
    while ask() != [Some(node); 2] {
        assert!(began.elapsed() < limit, "node {node} does not answer within {limit:?}");
        thread::sleep(Duration::from_millis(5));
    }
    began.elapsed()
}

/// Whether a client is refused at a port of the address that belongs to no Service, but to the node itself.
fn is_node_protected() -> bool {
    ADDRESSES.into_iter().all(|address| {
        let connected = TcpStream::connect_timeout(&SocketAddr::new(address, 8080), Duration::from_secs(1));
        connected.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
    })
}

#[test]
fn the_address_moves_within_two_seconds_when_its_node_dies() {
    let (switch, mut nodes) = start();
    assert!(switch.run(async || is_node_protected()));

    // An agent that restarts interrupts nothing.
    nodes[0].stop_agent();
    switch.run(async || {
        (0..100).for_each(|_| {
            assert_eq!(ask(), [Some(1); 2]);
            thread::sleep(Duration::from_millis(20));
        })
    });
    nodes[0].start_agent();

    for (dead, next) in [(0, 2), (1, 3)] {
        ip(&format!("-n {} link set port{dead} down", switch.name));
        let took = switch.run(async move || wait_for(next, Duration::from_secs(10)));
        println!("node {next} answers {took:?} after node {} died", dead + 1);
        assert!(took < Duration::from_secs(2), "{took:?}");
    }

    // The first in line returns while another node has the address. They hear each other, and the first keeps it.
    ip(&format!("-n {} link set port0 up", switch.name));
    switch.run(async || wait_for(1, Duration::from_secs(10)));
    thread::sleep(Duration::from_secs(1));
    assert_eq!(switch.run(async || ask()), [Some(1); 2]);
    nodes.iter_mut().for_each(Node::stop_agent);
}

#[test]
fn what_other_programs_remove_comes_back() {
    let (switch, mut nodes) = start();
    // Nobody else could take the address over.
    nodes.drain(1..).for_each(|mut node| node.stop_agent());
    output(&nodes[0].machine, "nft delete table inet trireme-load-balancer");
    assert!(!switch.run(async || is_node_protected()));
    for address in ADDRESSES {
        ip(&format!("-n {} addr del {} dev eth0", nodes[0].machine.name, IpCidr::single(address)));
        ip(&format!("-n {} neigh flush to {address}", switch.name));
    }
    // A refusal needs both the address and the rules.
    let began = tokio::time::Instant::now();
    while !switch.run(async || is_node_protected()) {
        assert!(began.elapsed() < Duration::from_secs(10), "{}", output(&nodes[0].machine, "ip addr"));
        thread::sleep(Duration::from_millis(100));
    }
    let restored = output(&nodes[0].machine, "ip addr show dev eth0");
    assert!(ADDRESSES.iter().all(|address| restored.contains(&format!(" {address}/"))), "{restored}");
    switch.run(async || wait_for(1, Duration::from_secs(10)));
    nodes[0].stop_agent();
}
