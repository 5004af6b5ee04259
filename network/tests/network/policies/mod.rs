//! Network policies, with real rules in the kernel. Needs root, iproute2 and nftables.

mod cluster;
mod generated;
mod packets;
mod plain_model;

use std::{net::SocketAddr, thread::sleep, time::Duration};

use cluster::{Cluster, Pod};
use hyper::Method;
use serde_json::{Value, json};
use trireme_containers::testing::namespace::Namespace;
use trireme_controlloop::testing::{FakeApi, Stall};
use trireme_network::policy::drop_counters;

use crate::{
    services::cluster::{Reply, ask, eventually, open, serve},
    support::{Node, PORT, is_alive, output},
};

fn add_server(cluster: &Cluster, node: usize, name: &str) -> Pod {
    let pod = cluster.add_pod(node, &json!({ "namespace": "x", "name": name, "labels": { "app": name } }), &json!([]));
    serve(&pod.network, pod.addresses[0], PORT);
    pod
}

fn reaches(from: &Namespace, to: &Pod) -> bool {
    ask(from, &SocketAddr::new(to.addresses[0], PORT).to_string()) != Reply::Nothing
}

fn link_to(node: &Node, pod: &Pod) -> String {
    output(&node.machine, &format!("ip route get {}", pod.addresses[0])).split(' ').nth(2).unwrap().to_owned()
}

fn only_from(app: &str) -> Value {
    let from = json!([{ "podSelector": { "matchLabels": { "app": app } } }]);
    json!({ "podSelector": { "matchLabels": { "app": "db" } }, "policyTypes": ["Ingress"], "ingress": [{ "from": from }] })
}

#[test]
fn a_new_pod_waits_for_a_policy_that_its_node_has_not_got_yet() {
    let cluster = Cluster::start();
    let stranger = add_server(&cluster, 0, "stranger");
    assert!(!output(&cluster.nodes[0].machine, "nft list tables").contains("policies"), "there are rules without a policy");
    cluster.api.stall("networkpolicies", Stall::Hold);
    cluster.set_policy("x", "db", &only_from("web"));
    let starting = cluster.start_pod(1, &json!({ "namespace": "x", "name": "db", "labels": { "app": "db" } }), &json!([]));
    sleep(Duration::from_millis(500));
    assert!(!starting.is_finished());
    cluster.api.stall("networkpolicies", Stall::Flow);
    let db = starting.join().unwrap().unwrap();
    assert!(!reaches(&stranger.network, &db));
    assert!(reaches(&cluster.nodes[1].machine, &db), "the probes of its node do not reach it");
    assert!(!reaches(&cluster.nodes[0].machine, &db));
    let counters = cluster.nodes[1].machine.run(async || drop_counters().await);
    assert!(matches!(counters[..], [("trireme_policy_dropped_ingress_packets", _, 2..), (_, _, 0)]), "{counters:?}");
}

#[test]
fn the_rules_hold_without_masters_and_through_a_restart_and_come_back_after_a_flush() {
    let mut cluster = Cluster::start();
    cluster.set_policy("x", "db", &only_from("web"));
    let [db, web, stranger] = [(0, "db"), (1, "web"), (0, "stranger")].map(|(node, name)| add_server(&cluster, node, name));
    cluster.publish(&[&db, &web, &stranger]);
    eventually("web reaches db", |reached| reached, || reaches(&web.network, &db));
    let mut connection = open(&web.network, &SocketAddr::new(db.addresses[0], PORT).to_string()).1.unwrap();
    let mut holds = |cluster: &Cluster| {
        assert_eq!([&web.network, &stranger.network, &cluster.outside].map(|from| reaches(from, &db)), [true, false, false]);
        assert!(is_alive(&mut connection) && reaches(&db.network, &stranger));
    };
    cluster.api.set_down(true);
    cluster.restart_agents(&[&db, &web, &stranger]);
    holds(&cluster);
    cluster.api.set_down(false);
    // It returns when the new agent has written its rules.
    drop(add_server(&cluster, 0, "later"));
    holds(&cluster);
    output(&cluster.nodes[0].machine, "nft flush table inet trireme-policies");
    eventually("the rules are back", |reached: bool| !reached, || reaches(&stranger.network, &db));
    cluster.api.delete("networkpolicies", "db", "Background");
    eventually(
        "the rules are gone",
        |tables: String| !tables.contains("policies"),
        || output(&cluster.nodes[0].machine, "nft list tables"),
    );
}

#[test]
fn a_pod_without_egress_reaches_no_port_of_its_node() {
    let cluster = Cluster::start();
    let node = &cluster.nodes[0];
    serve(&node.machine, node.address, PORT);
    let (closed, other) = (add_server(&cluster, 0, "closed"), add_server(&cluster, 0, "other"));
    cluster.set_policy("x", "none", &json!({ "podSelector": { "matchLabels": { "app": "closed" } }, "policyTypes": ["Egress"] }));
    let address = SocketAddr::new(node.address, PORT).to_string();
    eventually("the node is closed", |reply| reply == Reply::Nothing, || ask(&closed.network, &address));
    // From and to addresses that only its own link has. A closed port would refuse the connection.
    output(&closed.network, "ip address add fe80::7/64 dev eth0 nodad");
    output(&node.machine, &format!("ip address add fe80::1/64 dev {} nodad", link_to(node, &closed)));
    let index = output(&closed.network, "cat /sys/class/net/eth0/ifindex");
    assert_eq!(ask(&closed.network, &format!("[fe80::1%{}]:1", index.trim())), Reply::Nothing);
    assert_eq!(ask(&other.network, &address).server(), Some(node.address));
    assert!(reaches(&node.machine, &closed) && reaches(&other.network, &closed), "its responses are dropped");
}

#[test]
fn pods_start_with_masters_that_know_no_policies_also_while_those_restart() {
    let api = FakeApi::default();
    api.fail(Method::GET, "networkpolicies", 403, usize::MAX);
    let cluster = Cluster::with_api(api);
    drop(add_server(&cluster, 0, "first"));
    cluster.api.set_down(true);
    drop(add_server(&cluster, 0, "second"));
}

#[test]
fn a_policy_with_too_many_rules_allows_nothing() {
    let cluster = Cluster::start();
    let other = add_server(&cluster, 0, "other");
    cluster.set_policy("x", "huge", &json!({ "policyTypes": ["Ingress"], "ingress": vec![json!({}); 1001] }));
    assert!(!reaches(&other.network, &add_server(&cluster, 0, "db")));
}
