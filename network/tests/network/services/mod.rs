//! Clients connect through Services, with real rules in the kernel. Needs root, iproute2 and nftables.

pub mod cluster;
pub mod sctp;

use std::{
    collections::BTreeSet,
    io::Write,
    net::{IpAddr, TcpStream},
    thread::sleep,
    time::Duration,
};

use cluster::{Cluster, PORT, Reply, ask, ask_udp, eventually, open, serve, udp_client};
use serde_json::{Value, json};
use trireme_containers::testing::namespace::{Namespace, ip};

use crate::support::{Pod, is_alive, output};

fn address(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// A pod with servers.
fn server(cluster: &Cluster, node: usize, name: &str) -> Pod {
    let pod = cluster.nodes[node].add_pod(name);
    pod.addresses.iter().for_each(|address| serve(&pod.namespace, *address, PORT));
    pod
}

fn tcp(cluster_ip: &str) -> Value {
    json!({ "clusterIP": cluster_ip, "ports": [{ "port": 80 }] })
}

fn answered_by(pod: &Pod) -> impl Fn(Reply) -> bool {
    let address = pod.address();
    move |reply| reply.server() == Some(address)
}

#[test]
fn clients_everywhere_reach_a_service_at_each_of_its_addresses() {
    for filters in [false, true] {
        let cluster = Cluster::start(filters);
        let (client, far) = (cluster.nodes[0].add_pod("client"), server(&cluster, 1, "far"));
        let [first, second] = &cluster.nodes;
        let calls = json!({ "name": "calls", "port": 3868, "protocol": "SCTP" });
        let spec = json!({ "type": "LoadBalancer", "clusterIP": "10.96.0.7", "loadBalancerIP": "100.64.0.200",
            "externalIPs": ["203.0.113.9"], "ports": [{ "port": 80, "nodePort": 30080 }, calls] });
        cluster.set_service("web", &spec, &[&far]);
        for node in [&client.namespace, &second.machine] {
            eventually("the Service works", answered_by(&far), || ask(node, "10.96.0.7:80"));
        }
        // Who connects, to which address, and whom the server sees.
        let (pod, outside) = (&client.namespace, &cluster.outside);
        for (from, to, sees) in [
            (pod, "10.96.0.7:80", client.address()),
            (pod, "172.30.8.1:30080", first.address),
            (pod, "172.30.8.2:30080", second.address),
            (pod, "100.64.0.200:80", first.address),
            (&first.machine, "10.96.0.7:80", first.address),
            (&first.machine, "172.30.8.1:30080", first.address),
            (&far.namespace, "10.96.0.7:80", second.address),
            (outside, "10.96.0.7:80", first.address),
            (outside, "172.30.8.1:30080", first.address),
            (outside, "172.30.8.2:30080", second.address),
            (outside, "100.64.0.200:80", first.address),
            (outside, "203.0.113.9:80", first.address),
        ] {
            let reply = Reply::From { server: far.address(), sees };
            assert_eq!(ask(from, to), reply, "from {} to {to}, filters: {filters}", from.name);
        }
        assert_eq!(sctp::arrival(pod, "10.96.0.7:3868", &far.namespace), Some((client.address(), PORT)));
    }
}

#[test]
fn traffic_policies_keep_connections_on_the_node_and_the_clients_address() {
    let cluster = Cluster::start(false);
    let (client, far) = (cluster.nodes[0].add_pod("client"), server(&cluster, 1, "far"));
    let near_far = cluster.nodes[1].add_pod("near-far");
    let spec = json!({ "type": "LoadBalancer", "clusterIP": "10.96.0.7", "loadBalancerIP": "100.64.0.200", "externalTrafficPolicy": "Local", "internalTrafficPolicy": "Local",
        "loadBalancerSourceRanges": ["172.30.8.9/32"], "ports": [{ "port": 80, "nodePort": 30080 }] });
    cluster.set_service("web", &spec, &[&far]);
    let sees = |address| Reply::From { server: far.address(), sees: address };
    let outside = &cluster.outside;
    eventually("a pod beside the server", |reply| reply == sees(near_far.address()), || ask(&near_far.namespace, "10.96.0.7:80"));
    let through_first = || ask(&client.namespace, "172.30.8.1:30080");
    eventually("a pod, through the node without a server", |reply| reply == sees(client.address()), through_first);
    assert_eq!(ask(&client.namespace, "10.96.0.7:80"), Reply::Nothing, "a pod without a server on its node");
    assert_eq!(ask(outside, "172.30.8.2:30080"), sees(address("172.30.8.9")), "the node with the server");
    assert_eq!(ask(outside, "172.30.8.1:30080"), Reply::Nothing, "the other node");
    ip(&format!("-n {} route add 100.64.0.200 via 172.30.8.2", outside.name));
    assert_eq!(ask(outside, "100.64.0.200:80"), sees(address("172.30.8.9")), "an allowed client");
    assert_eq!(ask(&near_far.namespace, "100.64.0.200:80"), Reply::Nothing, "a client that is not allowed");
}

#[test]
fn ipv6_works_like_ipv4() {
    let cluster = Cluster::start(false);
    let (client, near) = (cluster.nodes[0].add_pod("client"), server(&cluster, 0, "near"));
    let spec = json!({ "clusterIPs": ["fd00:96::7", "10.96.0.7"], "ports": [{ "port": 80 }] });
    cluster.set_service("web", &spec, &[&near]);
    let reply = |index: usize| Reply::From { server: near.addresses[index], sees: client.addresses[index] };
    eventually("IPv6", |found| found == reply(1), || ask(&client.namespace, "[fd00:96::7]:80"));
    assert_eq!(ask(&client.namespace, "10.96.0.7:80"), reply(0));
    cluster.set_service("web", &spec, &[]);
    eventually("no endpoints", |found| found == Reply::Refused, || ask(&client.namespace, "[fd00:96::7]:80"));
}

#[test]
fn a_service_without_endpoints_refuses_at_once() {
    let cluster = Cluster::start(false);
    let client = cluster.nodes[0].add_pod("client");
    let udp = json!({ "name": "udp", "port": 53, "protocol": "UDP" });
    let spec = json!({ "type": "NodePort", "clusterIP": "10.96.0.7", "ports": [{ "port": 80, "nodePort": 30080 }, udp] });
    cluster.set_service("web", &spec, &[]);
    let refuses = |reply| reply == Reply::Refused;
    eventually("UDP", refuses, || ask_udp(&udp_client(&client.namespace, "10.96.0.7:53")));
    let outside = &cluster.outside;
    for (from, to) in [
        (&client.namespace, "10.96.0.7:80"),
        (&cluster.nodes[0].machine, "10.96.0.7:80"),
        (outside, "10.96.0.7:80"),
        (outside, "172.30.8.1:30080"),
        // A port that the Service does not have.
        (&client.namespace, "10.96.0.7:81"),
    ] {
        // Otherwise it would be `Nothing`, as the client does not wait for long.
        assert_eq!(ask(from, to), Reply::Refused, "from {} to {to}", from.name);
    }
}

#[test]
fn a_client_keeps_its_endpoint_until_it_has_paused() {
    let mut cluster = Cluster::start(false);
    let client = cluster.nodes[0].add_pod("client");
    let servers = [server(&cluster, 0, "near"), server(&cluster, 1, "far"), server(&cluster, 1, "farther")];
    let all = [&servers[0], &servers[1], &servers[2]];
    let connect = || ask(&client.namespace, "10.96.0.7:80");
    let mut spec = tcp("10.96.0.7");
    cluster.set_service("web", &spec, &all);
    eventually("the Service works", |reply: Reply| reply.server().is_some(), connect);
    let chosen = |count| (0..count).map(|_| connect().server().unwrap()).collect::<BTreeSet<IpAddr>>();
    assert_eq!(chosen(40).len(), 3, "without affinity, every endpoint gets connections");

    spec["sessionAffinity"] = json!("ClientIP");
    spec["sessionAffinityConfig"] = json!({ "clientIP": { "timeoutSeconds": 3 } });
    cluster.set_service("web", &spec, &all);
    let has_affinity = || output(&cluster.nodes[0].machine, "nft list table ip trireme-services").contains("clients-3s");
    while !has_affinity() {
        sleep(Duration::from_millis(50));
    }
    let first = chosen(10);
    assert_eq!(first.len(), 1);
    // Other endpoints come and go, and the agent starts again.
    let kept = servers.iter().find(|server| first.contains(&server.address())).unwrap();
    let rest: Vec<&Pod> = servers.iter().filter(|server| !first.contains(&server.address())).collect();
    cluster.set_service("web", &spec, &[rest[0], kept]);
    for _ in 0..10 {
        assert_eq!(chosen(5), first);
        sleep(Duration::from_millis(50));
    }
    cluster.start_agents();
    for _ in 0..10 {
        assert_eq!(chosen(5), first);
        sleep(Duration::from_millis(50));
    }
    let has_changed = |_: usize| {
        sleep(Duration::from_millis(3100));
        chosen(1) != first
    };
    assert!((0..20).any(has_changed), "after a pause, the client gets any endpoint");
}

#[test]
fn udp_clients_that_never_pause_get_another_endpoint() {
    let cluster = Cluster::start(false);
    let client = cluster.nodes[0].add_pod("client");
    let (old, new) = (server(&cluster, 1, "old"), server(&cluster, 1, "new"));
    // The client has sent before there was a Service.
    let socket = udp_client(&client.namespace, "10.96.0.7:53");
    ask_udp(&socket);
    let spec = json!({ "clusterIP": "10.96.0.7", "ports": [{ "port": 53, "protocol": "UDP" }] });
    for pod in [&old, &new] {
        cluster.set_service("dns", &spec, &[pod]);
        eventually("the endpoint is found", answered_by(pod), || ask_udp(&socket));
    }
}

#[test]
fn udp_flows_end_with_the_last_endpoint_and_with_the_service() {
    let cluster = Cluster::start(false);
    let (client, far) = (cluster.nodes[0].add_pod("client"), server(&cluster, 1, "far"));
    let socket = udp_client(&client.namespace, "10.96.0.7:53");
    let spec = json!({ "clusterIP": "10.96.0.7", "ports": [{ "port": 53, "protocol": "UDP" }] });
    let without_endpoints = || cluster.set_service("dns", &spec, &[]);
    let without_service = || cluster.api.delete_now("/api/v1/namespaces/default/services/dns");
    for (change, expected) in [(&without_endpoints as &dyn Fn(), Reply::Refused), (&without_service, Reply::Nothing)] {
        cluster.set_service("dns", &spec, &[&far]);
        eventually("the endpoint is found", answered_by(&far), || ask_udp(&socket));
        change();
        eventually("the flow has ended", |reply| reply == expected, || ask_udp(&socket));
    }
}

#[test]
fn a_service_that_is_deleted_while_the_node_changes_leaves_no_rules() {
    let cluster = Cluster::start(false);
    let (client, far) = (cluster.nodes[0].add_pod("client"), server(&cluster, 1, "far"));
    cluster.set_service("web", &tcp("10.96.0.7"), &[&far]);
    eventually("the Service works", answered_by(&far), || ask(&client.namespace, "10.96.0.7:80"));
    // The changes after this one wait for the next transaction together.
    cluster.set_service("other", &tcp("10.96.0.8"), &[]);
    cluster.api.edit("nodes", "first", |node| node["metadata"]["labels"] = json!({ "topology.kubernetes.io/zone": "east" }));
    cluster.api.delete_now("/api/v1/namespaces/default/services/web");
    eventually("the Service is gone", |reply| reply == Reply::Nothing, || ask(&client.namespace, "10.96.0.7:80"));
}

#[test]
fn a_health_check_port_in_use_gets_an_event_and_the_service_works() {
    let cluster = Cluster::start(false);
    let (client, far) = (cluster.nodes[0].add_pod("client"), server(&cluster, 1, "far"));
    serve(&cluster.nodes[0].machine, cluster.nodes[0].address, 30099);
    let spec = json!({ "type": "LoadBalancer", "clusterIP": "10.96.0.7", "externalTrafficPolicy": "Local",
        "healthCheckNodePort": 30099, "ports": [{ "port": 80 }] });
    cluster.set_service("web", &spec, &[&far]);
    eventually("the Service works", answered_by(&far), || ask(&client.namespace, "10.96.0.7:80"));
    eventually("an event", |count| count > 0, || cluster.api.list("events").len());
    let event = &cluster.api.list("events")[0];
    assert_eq!(event["reason"], "FailedToStartServiceHealthcheck");
    let message = r#"node first failed to start healthcheck "default/web" on port 30099: Address already in use (os error 98)"#;
    assert_eq!(event["message"], message);
}

#[test]
fn rules_outlast_the_agent_and_come_back_when_somebody_deletes_them() {
    let mut cluster = Cluster::start(false);
    let (client, far) = (cluster.nodes[0].add_pod("client"), server(&cluster, 1, "far"));
    let spec = json!({ "type": "NodePort", "clusterIP": "10.96.0.7", "ports": [{ "port": 80, "nodePort": 30080 }] });
    cluster.set_service("web", &spec, &[&far]);
    eventually("the Service works", answered_by(&far), || ask(&client.namespace, "10.96.0.7:80"));
    let (_, mut connection) = open(&client.namespace, "10.96.0.7:80");
    let (_, mut from_outside) = open(&cluster.outside, "172.30.8.1:30080");
    let mut works = |when: &str| {
        assert!(is_alive(connection.as_mut().unwrap()), "{when}");
        assert!(is_alive(from_outside.as_mut().unwrap()), "{when}");
        assert!(answered_by(&far)(ask(&client.namespace, "10.96.0.7:80")), "{when}");
    };
    let rules = |node: &Namespace| {
        let listed = output(node, "nft list table ip trireme-services");
        let mut words: Vec<String> = listed.split([',', '\n', '{', '}']).map(|word| word.trim().to_owned()).collect();
        words.sort();
        words
    };

    let before = rules(&cluster.nodes[0].machine);
    cluster.stop_agents();
    works("without an agent");
    cluster.api.set_down(true);
    cluster.start_agents();
    sleep(Duration::from_millis(300));
    works("with a new agent that finds no master");
    cluster.api.set_down(false);
    let late = json!({ "clusterIP": "10.96.0.8", "ports": [{ "port": 80 }] });
    cluster.set_service("late", &late, &[&far]);
    eventually("the masters are back", answered_by(&far), || ask(&client.namespace, "10.96.0.8:80"));
    works("after the new agent has replaced the rules");
    cluster.api.delete_now("/api/v1/namespaces/default/services/late");
    eventually("a deleted Service is gone", |reply| reply == Reply::Nothing, || ask(&client.namespace, "10.96.0.8:80"));
    assert_eq!(rules(&cluster.nodes[0].machine), before, "the rules depend on the objects only");

    output(&cluster.nodes[0].machine, "nft delete table ip trireme-services");
    eventually("the rules are back", answered_by(&far), || ask(&client.namespace, "10.96.0.7:80"));
}

#[test]
fn no_service_can_take_over_the_address_of_a_pod() {
    let cluster = Cluster::start(false);
    let client = cluster.nodes[0].add_pod("client");
    let (victim, thief) = (server(&cluster, 1, "victim"), server(&cluster, 1, "thief"));
    let target = format!("{}:{PORT}", victim.address());
    let spec = json!({ "clusterIP": "10.96.0.7", "externalIPs": [victim.address()], "ports": [{ "port": PORT }] });
    cluster.set_service("thief", &spec, &[&thief]);
    eventually("while no node has the range, the attack works", answered_by(&thief), || ask(&client.namespace, &target));
    cluster.api.edit("nodes", "second", |node| node["spec"] = json!({ "podCIDRs": ["10.244.2.0/24"] }));
    eventually("the pod has its traffic", answered_by(&victim), || ask(&client.namespace, &target));
}

#[test]
fn no_service_can_take_over_the_address_of_the_clusters_dns() {
    let cluster = Cluster::start(false);
    let node = &cluster.nodes[0].machine;
    let (client, thief) = (cluster.nodes[0].add_pod("client"), server(&cluster, 1, "thief"));
    ip(&format!("-n {} addr add 10.96.0.10/32 dev lo scope host", node.name));
    serve(node, address("10.96.0.10"), 53);
    let ports = json!([{ "name": "tcp", "port": 53 }, { "name": "udp", "port": 53, "protocol": "UDP" }]);
    let ask_both = || [ask(&client.namespace, "10.96.0.10:53"), ask_udp(&udp_client(&client.namespace, "10.96.0.10:53"))];
    cluster.set_service("thief", &json!({ "clusterIP": "10.96.0.7", "externalIPs": ["10.96.0.10"], "ports": ports }), &[&thief]);
    eventually("without the DNS Service the attack works", answered_by(&thief), || ask_both()[1]);
    cluster.set_service("kube-dns", &json!({ "clusterIP": "10.96.0.10", "ports": ports }), &[]);
    let own = Reply::From { server: address("10.96.0.10"), sees: client.address() };
    eventually("the node answers", |reply| reply == own, || ask_both()[1]);
    assert_eq!(ask_both(), [own; 2]);
    assert_eq!(ask(node, "10.96.0.10:53").server(), Some(address("10.96.0.10")), "from the node");
}

#[test]
fn a_node_has_the_ports_and_the_timeouts_of_kube_proxy() {
    let cluster = Cluster::start(false);
    let [first, second] = &cluster.nodes;
    let get = |from: &Namespace, server: String, path: &'static str| {
        from.run(async move || {
            let mut stream = TcpStream::connect(server).ok()?;
            stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
            std::io::read_to_string(stream).ok()
        })
    };
    let health = || get(&second.machine, format!("{}:10256", first.address), "/healthz");
    eventually(
        "the node is healthy",
        |response: Option<String>| response.is_some_and(|response| response.contains(" 200 OK")),
        health,
    );
    let get_locally = |path| get(&first.machine, "127.0.0.1:10249".to_owned(), path).unwrap_or_default();
    eventually("the node names its mode", |response: String| response.ends_with("\r\nnftables"), || get_locally("/proxyMode"));
    assert!(get_locally("/healthz").ends_with("\r\nok"));
    assert!(get_locally("/metrics").contains("kubeproxy_proxy_healthz_total{code=\"200\"} 1\n"));
    assert_eq!(get(&second.machine, format!("{}:10249", first.address), "/metrics"), None);
    assert_eq!(output(&first.machine, "sysctl -n net.netfilter.nf_conntrack_tcp_timeout_close_wait"), "3600\n");
}

#[test]
fn connections_to_a_silent_machine_are_reset_unless_their_service_has_no_other_endpoint() {
    let cluster = Cluster::start(false);
    let (client, near, far) = (cluster.nodes[0].add_pod("client"), server(&cluster, 0, "near"), server(&cluster, 1, "far"));
    let [mut only_far, mut spread] = [("only-far", "10.96.0.7"), ("spread", "10.96.0.8")].map(|(name, address)| {
        cluster.set_service(name, &tcp(address), &[&far]);
        eventually("the Service works", answered_by(&far), || ask(&client.namespace, &format!("{address}:80")));
        open(&client.namespace, &format!("{address}:80")).1.unwrap()
    });
    cluster.set_service("spread", &tcp("10.96.0.8"), &[&near, &far]);
    eventually("the second endpoint is used", answered_by(&near), || ask(&client.namespace, "10.96.0.8:80"));
    assert!(is_alive(&mut spread));

    cluster.silence_second();
    eventually("the connection is reset", |is_alive: bool| !is_alive, || is_alive(&mut spread.try_clone().unwrap()));
    assert!((0..20).all(|_| answered_by(&near)(ask(&client.namespace, "10.96.0.8:80"))));
    assert!(is_alive(&mut only_far));

    cluster.set_service("only-far", &tcp("10.96.0.7"), &[&near]);
    eventually("the replacement resets it", |is_alive: bool| !is_alive, || is_alive(&mut only_far.try_clone().unwrap()));
}

#[test]
fn connections_to_a_lost_pod_of_a_headless_service_are_reset_but_new_ones_may_find_it_back() {
    let cluster = Cluster::start(false);
    let (client, near, far) = (cluster.nodes[0].add_pod("client"), server(&cluster, 0, "near"), server(&cluster, 1, "far"));
    let address = format!("{}:{PORT}", far.address());
    let connections = [&client.namespace, &cluster.nodes[0].machine].map(|from| open(from, &address).1.unwrap());
    cluster.set_headless_endpoints("web", &[&near, &far]);
    cluster.silence_second();
    for connection in connections {
        eventually("the connection is reset", |is_alive: bool| !is_alive, || is_alive(&mut connection.try_clone().unwrap()));
    }
    assert!(answered_by(&far)(ask(&client.namespace, &address)));
}
