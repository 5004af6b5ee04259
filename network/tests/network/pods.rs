//! Pods on one node and on several, with real interfaces, routes and rules. Needs root, iproute2 and nftables.

use std::{
    io::{Read, Write},
    net::{IpAddr, SocketAddr},
    process::Stdio,
    time::Duration,
};

use sha2::{Digest, Sha256};
use trireme_containers::{
    network::PodNetwork,
    testing::namespace::{Namespace, ip},
};
use trireme_network::Peer;

use crate::support::{Node, PORT, attachment, connect, datagram_arrives, is_alive, output, seen_as, serve, switch};

fn address(text: &str) -> IpAddr {
    text.parse().unwrap()
}

#[test]
fn pods_and_nodes_in_one_subnet_see_each_others_addresses() {
    for filters in [false, true] {
        let machines = [Namespace::create(), Namespace::create()];
        let _switch = switch(&[(&machines[0], "172.30.0.1/24"), (&machines[1], "172.30.0.2/24")], filters);
        let [first, second] = machines;
        let first = Node::new(first, "172.30.0.1", &["10.244.0.0/24"]);
        let second = Node::new(second, "172.30.0.2", &["10.244.1.0/24"]);
        first.configure(&[&second]);
        second.configure(&[&first]);
        let (server, beside, other) = (first.add_pod("server"), first.add_pod("beside"), second.add_pod("other"));
        serve(&server.namespace);
        serve(&second.machine);
        assert_eq!(seen_as(&beside.namespace, server.address()), beside.address(), "a pod on the same node");
        assert_eq!(seen_as(&other.namespace, server.address()), other.address(), "a pod on another node");
        assert_eq!(seen_as(&first.machine, server.address()), first.address, "the pod's node");
        assert_eq!(seen_as(&second.machine, server.address()), second.address, "another node");
        assert_eq!(seen_as(&server.namespace, server.address()), server.address(), "the pod itself");
        assert_eq!(seen_as(&server.namespace, second.address), server.address(), "from a pod to another node");

        first.remove_pod(&server);
        assert!(!output(&first.machine, "ip route").contains(&format!("{} ", server.address())));
        let began = tokio::time::Instant::now();
        assert!(connect(&other.namespace, SocketAddr::new(server.address(), PORT)).is_none());
        assert!(began.elapsed() < Duration::from_secs(3), "connections to addresses without a pod fail at once");
    }
}

/// As on machines with Docker.
#[test]
fn pods_reach_each_other_although_another_program_drops_forwarded_packets() {
    let machines = [Namespace::create(), Namespace::create()];
    let _switch = switch(&[(&machines[0], "172.30.0.1/24"), (&machines[1], "172.30.0.2/24")], false);
    machines.iter().for_each(|machine| drop(output(machine, "iptables -P FORWARD DROP")));
    let [first, second] = machines;
    let first = Node::new(first, "172.30.0.1", &["10.244.0.0/24"]);
    let second = Node::new(second, "172.30.0.2", &["10.244.1.0/24"]);
    first.configure(&[&second]);
    second.configure(&[&first]);
    let (server, beside, other) = (first.add_pod("server"), first.add_pod("beside"), second.add_pod("other"));
    serve(&server.namespace);
    for client in [beside, other] {
        assert_eq!(seen_as(&client.namespace, server.address()), client.address());
    }
}

#[test]
fn a_wrong_address_of_another_node_disturbs_only_that_node() {
    let machines = [Namespace::create(), Namespace::create()];
    let _switch = switch(&[(&machines[0], "172.30.0.1/24"), (&machines[1], "172.30.0.2/24")], false);
    let [first, second] = machines;
    let first = Node::new(first, "172.30.0.1", &["10.244.0.0/24"]);
    let second = Node::new(second, "172.30.0.2", &["10.244.1.0/24"]);
    let peer = |range: &str, node: &str| Peer {
        pod_cidrs: vec![range.parse().unwrap()],
        addresses: vec![address(node)],
        encryption_key: None,
    };
    // The machine's own former Node object, the subnet's broadcast address, and a good one.
    let peers = [peer("10.244.7.0/24", "172.30.0.1"), peer("10.244.8.0/24", "172.30.0.255"), peer("10.244.1.0/24", "172.30.0.2")];
    let network = first.network.clone();
    let refused = first.machine.run(async move || {
        let known = network.set_peers(peers.into()).await;
        assert!(known.is_ok(), "without ranges, there is nothing to do yet");
        network.set_pod_cidrs(&["10.244.0.0/24".to_owned()]).await.unwrap();
        network.repair().await.unwrap_err().to_string()
    });
    assert!(refused.contains("10.244.8.0/24"), "{refused}");
    second.configure(&[&first]);
    let (client, server) = (first.add_pod("client"), second.add_pod("server"));
    serve(&server.namespace);
    assert_eq!(seen_as(&client.namespace, server.address()), client.address());
}

#[test]
fn pods_can_only_send_from_their_own_addresses() {
    let machine = Namespace::create();
    let _switch = switch(&[(&machine, "172.30.0.1/24")], false);
    let node = Node::new(machine, "172.30.0.1", &["10.244.0.0/24", "fd00:244::/64"]);
    node.configure(&[]);
    let [victim, attacker, target] = ["victim", "attacker", "target"].map(|id| node.add_pod(id));
    for stolen in &victim.addresses {
        let length = if stolen.is_ipv4() { 32 } else { 128 };
        output(&attacker.namespace, &format!("ip addr add {stolen}/{length} dev eth0 nodad"));
    }
    let arrives = |source: &IpAddr| {
        let target_address = target.addresses.iter().find(|address| address.is_ipv4() == source.is_ipv4()).unwrap();
        datagram_arrives(&attacker.namespace, *source, &target.namespace, *target_address, 100)
    };
    assert!(attacker.addresses.iter().all(arrives));
    assert!(!victim.addresses.iter().any(arrives), "an address was stolen");

    // Without the protection the attack works, so the test attacks in earnest.
    output(&node.machine, "nft flush chain inet trireme-pods spoofing");
    node.machine.run(async || {
        for interface in std::fs::read_dir("/proc/sys/net/ipv4/conf").unwrap() {
            std::fs::write(interface.unwrap().path().join("rp_filter"), "0").unwrap();
        }
    });
    assert!(victim.addresses.iter().all(arrives));
}

/// Two nodes in different subnets. The router between them knows nothing of pods, and drops packets from addresses that it does not
/// know, as cloud networks do.
struct Distant {
    _router: Namespace,
    nodes: [Node; 2],
}

impl Distant {
    fn new() -> Distant {
        let (router, machines) = (Namespace::create(), [Namespace::create(), Namespace::create()]);
        output(&router, "sysctl -w net.ipv4.ip_forward=1 net.ipv4.conf.default.rp_filter=1");
        for (index, machine) in machines.iter().enumerate() {
            ip(&format!("-n {} link add port{index} type veth peer name eth0 netns {}", router.name, machine.name));
            ip(&format!("-n {} addr add 172.30.{index}.1/24 dev port{index}", router.name));
            ip(&format!("-n {} link set port{index} up", router.name));
            output(machine, "sysctl -w net.ipv4.conf.default.rp_filter=1 net.ipv4.conf.eth0.rp_filter=1");
            ip(&format!("-n {} addr add 172.30.{index}.2/24 dev eth0", machine.name));
            ip(&format!("-n {} link set eth0 up", machine.name));
            ip(&format!("-n {} route add default via 172.30.{index}.1", machine.name));
        }
        let [first, second] = machines;
        let nodes = [
            Node::new(first, "172.30.0.2", &["10.244.0.0/24", "fd00:244:0:0::/64"]),
            Node::new(second, "172.30.1.2", &["10.244.1.0/24", "fd00:244:0:1::/64"]),
        ];
        Distant { _router: router, nodes }
    }
}

#[test]
fn a_tunnel_connects_nodes_in_different_subnets() {
    let distant = Distant::new();
    let [first, second] = &distant.nodes;
    first.configure(&[]);
    let early = first.add_pod("early");
    first.configure(&[second]);
    second.configure(&[first]);
    let (client, server) = (first.add_pod("client"), second.add_pod("server"));
    serve(&server.namespace);
    serve(&second.machine);
    for (own, target) in client.addresses.iter().zip(&server.addresses) {
        assert_eq!(seen_as(&client.namespace, *target), *own, "from pod to pod");
    }
    assert_eq!(seen_as(&first.machine, server.address()), first.address, "from a node to a pod");
    assert_eq!(seen_as(&client.namespace, second.address), client.address(), "from a pod to a node");

    // The largest packet that the pod sends passes the tunnel in one piece: UDP sets the DF bit.
    assert!(output(&client.namespace, "ip link show eth0").contains("mtu 1450"));
    let largest = 1450 - 28;
    assert!(datagram_arrives(&client.namespace, client.address(), &server.namespace, server.address(), largest));
    // A pod that is older than the tunnel has larger packets. Its connections still work.
    assert!(output(&early.namespace, "ip link show eth0").contains("mtu 1500"));
    let (mut stream, _) = connect(&early.namespace, SocketAddr::new(server.address(), PORT)).unwrap();
    stream.write_all(&vec![0; 100_000]).unwrap();
    stream.read_exact(&mut vec![0; 100_000]).unwrap();

    first.configure(&[]);
    let left = output(&first.machine, "ip -d link") + &output(&first.machine, "ip rule") + &output(&first.machine, "ip route");
    assert!(!left.contains("vxlan") && !left.contains("lookup 84") && !left.contains("10.244.1.0"), "{left}");
}

#[test]
fn only_nodes_can_send_through_the_tunnel() {
    // The address of the other node to which a pod sends, the node that stops it, and the chain there. Packets to an address that the
    // cluster does not know get the address of the pod's node.
    for (remote, defender, chain) in [("172.30.1.2", 1, "tunnel"), ("172.30.1.3", 0, "forged_tunnel")] {
        let distant = Distant::new();
        let [first, second] = &distant.nodes;
        output(&second.machine, "ip addr add 172.30.1.3/24 dev eth0");
        first.configure(&[second]);
        second.configure(&[first]);
        let (attacker, target) = (first.add_pod("attacker"), second.add_pod("target"));
        // A vxlan interface of the attacker's own, whose packets arrive at the other node's tunnel.
        let to_node = format!("type vxlan id 84 dstport 8472 nolearning remote {remote}");
        output(&attacker.namespace, &format!("ip link add forged address 0a:59:ac:1e:00:02 {to_node}"));
        output(&attacker.namespace, "ip addr add 10.244.0.99/32 dev forged");
        output(&attacker.namespace, "ip link set forged up");
        output(&attacker.namespace, &format!("ip route add {} dev forged", target.address()));
        output(&attacker.namespace, &format!("ip neigh add {} lladdr 0a:59:ac:1e:01:02 dev forged", target.address()));
        let arrives = || datagram_arrives(&attacker.namespace, address("10.244.0.99"), &target.namespace, target.address(), 100);
        assert!(!arrives(), "to {remote}");
        output(&distant.nodes[defender].machine, &format!("nft flush chain inet trireme-pods {chain}"));
        assert!(arrives(), "without the chain {chain}, the attack works");
    }
}

#[test]
fn a_restarted_agent_changes_nothing_and_repairs_what_others_have_removed() {
    let distant = Distant::new();
    let [mut first, second] = distant.nodes;
    let machine = Namespace::create();
    let near = Node::new(machine, "172.30.0.9", &["10.244.9.0/24"]);
    second.configure(&[&first]);
    first.configure(&[&second, &near]);
    let pod = first.add_pod("pod");
    serve(&pod.namespace);

    // The kernel reports an interface as up a moment after it is, and its link-local address a second or two later.
    let has_settled = || {
        output(&first.machine, "ip -6 address show eth0").contains("scope link")
            && output(&first.machine, "ip -6 address show tentative").is_empty()
    };
    while !has_settled() {
        std::thread::sleep(Duration::from_millis(10));
    }
    let mut monitor = std::process::Command::new("ip")
        .args(["-n", &first.machine.name, "monitor", "link", "address", "route", "rule"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    first.restart();
    first.configure(&[&second, &near]);
    std::thread::sleep(Duration::from_millis(100));
    monitor.kill().unwrap();
    let changes = String::from_utf8(monitor.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(changes, "");

    assert_eq!(seen_as(&second.machine, pod.address()), second.address);
    output(&first.machine, "nft flush ruleset");
    for route in [format!("{}/32", pod.address()), "10.244.1.0/24".to_owned(), "10.244.9.0/24".to_owned()] {
        ip(&format!("-n {} route delete {route}", first.machine.name));
    }
    let network = first.network.clone();
    first.machine.run(async move || network.repair().await.unwrap());
    assert_eq!(seen_as(&second.machine, pod.address()), second.address);
    assert!(output(&first.machine, "ip route").contains("10.244.9.0/24 via 172.30.0.9"));
    assert!(output(&first.machine, "nft list tables").contains("trireme-pods"));
}

#[test]
fn pods_of_the_former_bridge_keep_their_connections() {
    let machine = Namespace::create();
    let _switch = switch(&[(&machine, "172.30.0.1/24")], false);
    let node = Node::new(machine, "172.30.0.1", &["10.244.0.0/24"]);
    // What the earlier version left behind.
    let pods = [("a", "10.244.0.2"), ("b", "10.244.0.3")].map(|(id, address)| (id, address, Namespace::create()));
    let name = &node.machine.name;
    ip(&format!("-n {name} link add trireme0 type bridge"));
    ip(&format!("-n {name} addr add 10.244.0.1/24 dev trireme0"));
    ip(&format!("-n {name} link set trireme0 up"));
    for (id, address, namespace) in &pods {
        let digest: String = Sha256::digest(id).iter().take(6).map(|byte| format!("{byte:02x}")).collect();
        ip(&format!("-n {name} link add trv{digest} type veth peer name eth0 netns {}", namespace.name));
        ip(&format!("-n {name} link set trv{digest} master trireme0 up"));
        ip(&format!("-n {} addr add {address}/24 dev eth0", namespace.name));
        ip(&format!("-n {} link set eth0 up", namespace.name));
        ip(&format!("-n {} route add default via 10.244.0.1", namespace.name));
        std::fs::write(node.state.path().join("addresses").join(address), id).unwrap();
    }
    let mut node = node;
    node.restart();
    let [(_, server, server_namespace), (_, client, client_namespace)] = &pods;
    serve(server_namespace);
    let server = SocketAddr::new(address(server), PORT);
    let (mut from_pod, _) = connect(client_namespace, server).unwrap();

    for (id, _, namespace) in &pods {
        let (network, attachment) = (node.network.clone(), attachment(id, namespace));
        node.machine.run(async move || network.adopt(&attachment).await.unwrap());
    }
    node.configure(&[]);
    assert!(is_alive(&mut from_pod));
    assert!(!output(&node.machine, "ip link").contains("trireme0"));
    assert_eq!(seen_as(client_namespace, server.ip()), address(client));
    assert_eq!(seen_as(&node.machine, server.ip()), node.address);
}

#[test]
fn the_traffic_of_a_pod_with_limits_passes_token_buckets_in_both_directions() {
    let machine = Namespace::create();
    let _switch = switch(&[(&machine, "172.30.0.1/24")], false);
    let node = Node::new(machine, "172.30.0.1", &["10.244.0.0/24"]);
    node.configure(&[]);
    let pod = Namespace::create();
    let mut limited = attachment("limited", &pod);
    limited.bandwidth.ingress_bits_per_second = Some(2_000_000);
    limited.bandwidth.egress_bits_per_second = Some(40_000_000_000);
    let (network, attached) = (node.network.clone(), limited.clone());
    let addresses = node.machine.run(async move || network.attach(&attached).await.unwrap());
    serve(&pod);
    let (mut stream, _) = connect(&node.machine, SocketAddr::new(addresses[0], PORT)).unwrap();
    stream.write_all(&[0; 20_000]).unwrap();
    stream.read_exact(&mut [0; 20_000]).unwrap();
    let qdiscs: Vec<serde_json::Value> = serde_json::from_str(&output(&node.machine, "tc -json -stats qdisc")).unwrap();
    for (prefix, bytes_per_second) in [("trv", 250_000_u64), ("trb", 5_000_000_000)] {
        let bucket = qdiscs.iter().find(|qdisc| qdisc["kind"] == "tbf" && qdisc["dev"].as_str().unwrap().starts_with(prefix));
        let bucket = bucket.unwrap_or_else(|| panic!("no bucket on {prefix}: {qdiscs:?}"));
        assert_eq!(bucket["options"]["rate"], bytes_per_second);
        assert!(bucket["bytes"].as_u64().unwrap() > 20_000, "{bucket}");
    }
    let network = node.network.clone();
    node.machine.run(async move || network.detach(&limited).await.unwrap());
    assert!(!output(&node.machine, "ip link").contains(": tr"));
}
