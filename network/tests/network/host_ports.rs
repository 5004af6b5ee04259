//! Forwards ports of the node to pods. Needs root, iproute2 and nftables.

use std::{
    net::{IpAddr, SocketAddr, UdpSocket},
    time::Duration,
};

use trireme_containers::{runtime::PortMapping, testing::namespace::Namespace};

use crate::support::{Node, PORT, connect, datagram_arrives, output, serve, switch};

const NODE: &str = "172.30.8.1";

fn mapping(protocol: &str, host_ip: Option<&str>) -> PortMapping {
    let host_ip = host_ip.map(|address| address.parse().unwrap());
    PortMapping { protocol: protocol.to_owned(), container_port: PORT, host_port: 18080, host_ip }
}

fn address(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// The address that the pod behind the host port sees. `None` if nobody answers.
fn seen_through(from: &Namespace, host: &str) -> Option<IpAddr> {
    connect(from, SocketAddr::new(address(host), 18080)).map(|(_, seen)| seen)
}

#[test]
fn a_host_port_reaches_its_pod_from_everywhere_until_the_pod_is_removed() {
    let (machine, outside) = (Namespace::create(), Namespace::create());
    let _switch = switch(&[(&machine, "172.30.8.1/24"), (&outside, "172.30.8.2/24")], false);
    let mut node = Node::new(machine, NODE, &["10.244.8.0/24"]);
    node.configure(&[]);
    let server = node.add_pod_with_ports("server", vec![mapping("TCP", None)]);
    let beside = node.add_pod("beside");
    serve(&server.namespace);
    assert_eq!(seen_through(&outside, NODE), Some(address("172.30.8.2")), "from another machine");
    assert_eq!(seen_through(&beside.namespace, NODE), Some(beside.address()), "from a pod beside it");
    assert_eq!(seen_through(&node.machine, NODE), Some(address(NODE)), "from the node");
    assert_eq!(seen_through(&node.machine, "127.0.0.1"), Some(address(NODE)), "the loopback address cannot be answered");
    assert_eq!(seen_through(&server.namespace, NODE), Some(address(NODE)), "a pod would drop packets from itself");

    // A restarted node agent, on a machine that has lost its rules.
    output(&node.machine, "nft flush ruleset");
    node.restart();
    node.configure(&[]);
    assert_eq!(seen_through(&outside, NODE), Some(address("172.30.8.2")));
    node.remove_pod(&server);
    assert_eq!(seen_through(&outside, NODE), None);
    assert!(!output(&node.machine, "nft list tables").contains("trireme-host-ports"));
    assert_eq!(std::fs::read_dir(node.state.path().join("host-ports")).unwrap().count(), 0);
}

/// As in the conformance test "HostPort validates that there is no conflict between pods with same hostPort but different hostIP and
/// protocol".
#[test]
fn pods_share_a_port_with_different_addresses_or_protocols() {
    let machine = Namespace::create();
    let _switch = switch(&[(&machine, "172.30.8.1/24")], true);
    let node = Node::new(machine, NODE, &["10.244.8.0/24"]);
    node.configure(&[]);
    let loopback = node.add_pod_with_ports("loopback", vec![mapping("TCP", Some("127.0.0.1"))]);
    serve(&loopback.namespace);
    assert_eq!(seen_through(&node.machine, "127.0.0.1"), Some(address(NODE)));
    assert_eq!(seen_through(&node.machine, NODE), None, "only the loopback address is forwarded");
    let tcp = node.add_pod_with_ports("tcp", vec![mapping("TCP", Some(NODE))]);
    let _udp = node.add_pod_with_ports("udp", vec![mapping("UDP", Some(NODE))]);
    serve(&tcp.namespace);
    assert_eq!(seen_through(&node.machine, NODE), Some(address(NODE)));
    assert_eq!(seen_through(&node.machine, "127.0.0.1"), Some(address(NODE)));
}

/// The kernel remembers where the packets of a UDP client go for as long as the client sends.
#[test]
fn udp_clients_that_go_on_sending_reach_the_next_pod() {
    let (machine, outside) = (Namespace::create(), Namespace::create());
    let _switch = switch(&[(&machine, "172.30.8.1/24"), (&outside, "172.30.8.2/24")], false);
    let node = Node::new(machine, NODE, &["10.244.8.0/24"]);
    node.configure(&[]);
    let client = outside.run(async || UdpSocket::bind("172.30.8.2:0").unwrap());
    client.send_to(b"early", (NODE, 18080)).unwrap();
    for id in ["first", "second"] {
        let pod = node.add_pod_with_ports(id, vec![mapping("UDP", None)]);
        let server = pod.namespace.run(async || UdpSocket::bind(("0.0.0.0", PORT)).unwrap());
        server.set_read_timeout(Some(Duration::from_secs(2))).unwrap();
        client.send_to(b"ping", (NODE, 18080)).unwrap();
        let (_, source) = server.recv_from(&mut [0; 8]).unwrap_or_else(|error| panic!("the {id} pod: {error}"));
        assert_eq!(source, client.local_addr().unwrap());
        node.remove_pod(&pod);
    }
}

#[test]
fn a_pod_cannot_reach_the_nodes_loopback_services() {
    let machine = Namespace::create();
    let _switch = switch(&[(&machine, "172.30.8.1/24")], false);
    let node = Node::new(machine, NODE, &["10.244.8.0/24"]);
    node.configure(&[]);
    // A host port makes the kernel accept loopback addresses on the pod's interface.
    let attacker = node.add_pod_with_ports("attacker", vec![mapping("TCP", None)]);
    for command in [
        "ip addr del 127.0.0.1/8 dev lo",
        "ip route add 127.0.0.1 via 169.254.1.1 dev eth0 onlink",
        "sysctl -w net.ipv4.conf.eth0.route_localnet=1",
    ] {
        output(&attacker.namespace, command);
    }
    let loopback = address("127.0.0.1");
    let arrives = || datagram_arrives(&attacker.namespace, attacker.address(), &node.machine, loopback, 100);
    assert!(!arrives(), "the pod has reached the node's loopback address");
    output(&node.machine, "nft flush chain inet trireme-pods spoofing");
    assert!(arrives(), "without the rule the attack works: the test attacks in earnest");
}
