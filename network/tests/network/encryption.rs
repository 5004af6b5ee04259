//! Encrypted traffic between the pods of two nodes. Needs root, iproute2, nftables and wireguard-tools.

use std::{net::SocketAddr, time::Duration};

use trireme_containers::testing::namespace::{Namespace, ip};

use crate::support::{Node, PORT, connect, datagram_arrives, is_alive, output, seen_as, serve, switch};

const ENCRYPT: &str = env!("CARGO_BIN_EXE_trireme-encrypt");

/// A switch that drops every IP packet but WireGuard's.
fn strict_switch(machines: &[(&Namespace, &str)]) -> Namespace {
    let switch = switch(machines, false);
    output(&switch, "nft add table bridge filter");
    output(&switch, "nft add chain bridge filter forward { type filter hook forward priority 0 ; policy drop ; }");
    output(&switch, "nft add rule bridge filter forward ether type arp accept");
    output(&switch, "nft add rule bridge filter forward udp dport 8473 accept");
    switch
}

/// The processes that encrypt packets in this namespace.
fn processes(machine: &Namespace) -> usize {
    let listed = std::process::Command::new("ip").args(["netns", "pids", &machine.name]).output().unwrap();
    String::from_utf8(listed.stdout).unwrap().lines().count()
}

#[test]
fn only_encrypted_packets_travel_between_nodes() {
    let machines = [Namespace::create(), Namespace::create()];
    let switch = strict_switch(&[(&machines[0], "172.30.0.1/24"), (&machines[1], "172.30.0.2/24")]);
    let [first, second] = machines;
    let mut first = Node::new(first, "172.30.0.1", &["10.244.0.0/24", "fd00:244:0:0::/64"]);
    let mut second = Node::new(second, "172.30.0.2", &["10.244.1.0/24", "fd00:244:0:1::/64"]);
    first.set_encryption(Some(ENCRYPT));
    second.set_encryption(Some(ENCRYPT));
    first.configure(&[&second]);
    second.configure(&[&first]);
    let (client, server) = (first.add_pod("client"), second.add_pod("server"));
    serve(&server.namespace);
    serve(&second.machine);
    for (own, target) in client.addresses.iter().zip(&server.addresses) {
        assert_eq!(seen_as(&client.namespace, *target), *own, "from pod to pod");
    }
    assert_eq!(seen_as(&first.machine, server.address()), first.address, "from a node to a pod");
    assert_eq!(seen_as(&client.namespace, second.address), client.address(), "from a pod to a node");
    // The largest packet that the pod sends passes in one piece.
    assert!(output(&client.namespace, "ip link show eth0").contains("mtu 1440"));
    let largest = 1440 - 28;
    assert!(datagram_arrives(&client.namespace, client.address(), &server.namespace, server.address(), largest));

    // Restarted agents with unchanged settings keep the connections.
    let (mut stream, _) = connect(&client.namespace, SocketAddr::new(server.address(), PORT)).unwrap();
    first.restart();
    first.configure(&[&second]);
    assert!(is_alive(&mut stream));

    // While the interface is missing, packets are lost rather than readable.
    output(&switch, "nft flush ruleset");
    let interfaces = output(&first.machine, "ip -o link");
    let interface = interfaces.split([' ', ':']).find(|word| word.starts_with("trw")).unwrap();
    ip(&format!("-n {} link delete {interface}", first.machine.name));
    ip(&format!("-n {} route replace default via 172.30.0.2", first.machine.name));
    output(&second.machine, "nft flush chain inet trireme-pods unencrypted_in");
    let arrives = || datagram_arrives(&client.namespace, client.address(), &server.namespace, server.address(), 100);
    assert!(!arrives());
    output(&first.machine, "nft flush chain inet trireme-pods unencrypted_out");
    assert!(arrives(), "without the rule the packet is sent: the test tries it in earnest");
    first.configure(&[&second]);
    assert!(is_alive(&mut stream), "the agent repairs the encryption");
}

#[test]
fn encryption_can_be_switched_on_and_off() {
    let machines = [Namespace::create(), Namespace::create()];
    let _switch = switch(&[(&machines[0], "172.30.0.1/24"), (&machines[1], "172.30.0.2/24")], false);
    let [first, second] = machines;
    let mut first = Node::new(first, "172.30.0.1", &["10.244.0.0/24"]);
    let mut second = Node::new(second, "172.30.0.2", &["10.244.1.0/24"]);
    let (mut client, mut server) = (None, None);
    for (first_encrypts, second_encrypts) in [(false, false), (true, false), (true, true), (false, true), (false, false)] {
        first.set_encryption(first_encrypts.then_some(ENCRYPT));
        second.set_encryption(second_encrypts.then_some(ENCRYPT));
        first.configure(&[&second]);
        second.configure(&[&first]);
        let client = client.get_or_insert_with(|| first.add_pod("client"));
        let server = server.get_or_insert_with(|| {
            let server = second.add_pod("server");
            serve(&server.namespace);
            server
        });
        assert_eq!(seen_as(&client.namespace, server.address()), client.address());
        let is_encrypted = output(&first.machine, "ip route get 10.244.1.9").contains("dev trw");
        assert_eq!(is_encrypted, first_encrypts && second_encrypts);
    }
    let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
    while processes(&first.machine) + processes(&second.machine) > 0 {
        assert!(tokio::time::Instant::now() < deadline, "a process that encrypted packets is still running");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Somebody in the nodes' network who sends packets from the address of a pod.
#[test]
fn unencrypted_packets_from_encrypted_pods_are_dropped() {
    let machines = [Namespace::create(), Namespace::create(), Namespace::create()];
    let addresses = [(&machines[0], "172.30.0.1/24"), (&machines[1], "172.30.0.2/24"), (&machines[2], "172.30.0.3/24")];
    let _switch = switch(&addresses, false);
    let [first, second, attacker] = machines;
    let mut first = Node::new(first, "172.30.0.1", &["10.244.0.0/24"]);
    let mut second = Node::new(second, "172.30.0.2", &["10.244.1.0/24"]);
    first.set_encryption(Some(ENCRYPT));
    second.set_encryption(Some(ENCRYPT));
    first.configure(&[&second]);
    second.configure(&[&first]);
    let (victim, target) = (first.add_pod("victim"), second.add_pod("target"));
    output(&attacker, &format!("ip addr add {}/32 dev eth0", victim.address()));
    output(&attacker, "ip route add 10.244.1.0/24 via 172.30.0.2");
    let arrives = || datagram_arrives(&attacker, victim.address(), &target.namespace, target.address(), 100);
    assert!(!arrives());
    output(&second.machine, "nft flush chain inet trireme-pods unencrypted_in");
    assert!(arrives(), "without the rule the attack works: the test attacks in earnest");
}
