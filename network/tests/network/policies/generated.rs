//! Random policies: real packets, `trireme network check`'s model and a plain model must agree on every pair.

use std::{collections::BTreeSet, net::SocketAddr, thread::sleep, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use tokio::time::Instant;
use trireme_network::{
    Protocol,
    policy::{Connection, Direction, Party, Policy, decide},
};
use trireme_placement::traffic::PeerGroup;

use super::{
    cluster::{Cluster, Pod},
    packets::{PROTOCOLS, Packet, Tap},
    plain_model::{End, allows},
};
use crate::support::output;

const SETS: u64 = 200;
const NAMESPACES: [&str; 2] = ["x", "y"];
const PORTS: [u16; 2] = [80, 90];
const OUTSIDE: &str = "172.30.8.9";
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

fn one_of(random: &mut StdRng, options: Value) -> Value {
    options.as_array().unwrap().choose(random).unwrap().clone()
}

fn some_of(random: &mut StdRng, most: usize, item: fn(&mut StdRng) -> Value) -> Value {
    (0..random.random_range(0..=most)).map(|_| item(random)).collect()
}

fn selector(random: &mut StdRng, key: &str) -> Value {
    let expression =
        |operator: &str, values: Value| json!({ "matchExpressions": [{ "key": key, "operator": operator, "values": values }] });
    let options = json!([
        {}, {}, { "matchLabels": { key: "a" } }, { "matchLabels": { key: "b" } }, expression("In", json!(["a", "b"])),
        expression("NotIn", json!(["a"])), expression("Exists", json!([])), expression("DoesNotExist", json!([])),
    ]);
    one_of(random, options)
}

fn peer(random: &mut StdRng) -> Value {
    let blocks = json!([
        { "cidr": "0.0.0.0/0", "except": ["10.244.0.0/16"] }, { "cidr": "10.244.0.0/16", "except": ["10.244.2.0/24", "10.244.2.2/32"] },
        { "cidr": "10.244.1.2/32" }, { "cidr": "10.244.2.0/23", "except": ["10.244.3.3/32"] }, { "cidr": "::/0" },
        { "cidr": "fd00:244::/32", "except": ["fd00:244:1::/64"] },
    ]);
    match random.random_range(0..4) {
        0 => json!({ "ipBlock": one_of(random, blocks) }),
        1 => json!({ "podSelector": selector(random, "app") }),
        2 => json!({ "namespaceSelector": selector(random, "team") }),
        _ => json!({ "namespaceSelector": selector(random, "team"), "podSelector": selector(random, "app") }),
    }
}

fn port(random: &mut StdRng) -> Value {
    let options = json!([{}, { "port": 80 }, { "port": 90 }, { "port": "main" }, { "port": 70, "endPort": 80 }, { "port": 81, "endPort": 95 }]);
    let mut port = one_of(random, options);
    port["protocol"] = PROTOCOLS.choose(random).unwrap().0.into();
    port
}

fn policy(random: &mut StdRng, number: usize) -> Value {
    let spec = json!({
        "podSelector": selector(random, "app"),
        "policyTypes": one_of(random, json!([["Ingress"], ["Egress"], ["Ingress", "Egress"]])),
        "ingress": some_of(random, 2, |random| json!({ "from": some_of(random, 3, peer), "ports": some_of(random, 3, port) })),
        "egress": some_of(random, 2, |random| json!({ "to": some_of(random, 3, peer), "ports": some_of(random, 3, port) })),
    });
    json!({ "kind": "NetworkPolicy", "metadata": { "namespace": NAMESPACES[number % 2], "name": format!("p{number}") }, "spec": spec })
}

struct World {
    cluster: Cluster,
    pods: Vec<Pod>,
    namespace_labels: [Value; 2],
    /// One tap for each pod, followed by the tap of the machine outside.
    taps: Vec<Tap>,
    source_port: u16,
}

impl World {
    fn start() -> World {
        let cluster = Cluster::start();
        // The machine outside must see which pod has sent a packet.
        for node in &cluster.nodes {
            output(&node.machine, &format!("nft insert rule inet trireme-pods postrouting ip daddr {OUTSIDE} accept"));
        }
        let mut pods = Vec::new();
        for number in 0..6 {
            let metadata = json!({ "namespace": NAMESPACES[number % 2], "name": format!("pod-{number}") });
            let ports = json!([{ "name": "main", "protocol": PROTOCOLS[number % 3].0, "containerPort": PORTS[number / 3] }]);
            pods.push(cluster.add_pod(number / 2, &metadata, &ports));
        }
        let mut taps: Vec<Tap> = pods.iter().map(|pod| Tap::open(&pod.network, &pod.addresses)).collect();
        taps.push(Tap::open(&cluster.outside, &[OUTSIDE.parse().unwrap()]));
        World { cluster, pods, namespace_labels: Default::default(), taps, source_port: 1024 }
    }

    fn relabel(&mut self, random: &mut StdRng) {
        for (name, labels) in NAMESPACES.iter().zip(&mut self.namespace_labels) {
            *labels = one_of(random, json!([{}, { "team": "a" }, { "team": "b" }]));
            self.cluster.add_namespace(name, labels);
        }
        for pod in &mut self.pods {
            let labels = one_of(random, json!([{}, { "app": "a" }, { "app": "b" }, { "app": "c" }]));
            pod.object["metadata"]["labels"] = labels.clone();
            self.cluster
                .api
                .edit("pods", pod.object["metadata"]["name"].as_str().unwrap(), |pod| pod["metadata"]["labels"] = labels);
        }
        self.cluster.publish(&self.pods.iter().collect::<Vec<_>>());
    }

    /// Each with the position of its tap.
    fn ends(&self) -> Vec<(usize, End<'_>)> {
        let mut ends =
            vec![(self.pods.len(), End { address: OUTSIDE.parse().unwrap(), pod: &Value::Null, namespace_labels: &Value::Null })];
        for (position, pod) in self.pods.iter().enumerate() {
            let namespace_labels = &self.namespace_labels[position % 2];
            ends.extend(
                pod.addresses.iter().map(|address| (position, End { address: *address, pod: &pod.object, namespace_labels })),
            );
        }
        ends
    }

    /// All packets with the taps that send them, and those that the plain model allows.
    fn expected(&self, objects: &[Value]) -> (Vec<(usize, Packet)>, BTreeSet<Packet>) {
        let policies: Vec<Policy> =
            objects.iter().map(|object| Policy::new(&serde_json::from_value(object.clone()).unwrap())).collect();
        let ends: Vec<_> = self.ends().into_iter().map(|(tap, end)| (tap, party(&end), end)).collect();
        let (mut all, mut allowed) = (Vec::new(), BTreeSet::new());
        for ((tap, sender, from), (_, receiver, to)) in ends.iter().flat_map(|from| ends.iter().map(move |to| (from, to))) {
            if from.address == to.address || from.address.is_ipv4() != to.address.is_ipv4() {
                continue;
            }
            for ((protocol, _), port) in PROTOCOLS.into_iter().flat_map(|protocol| PORTS.map(|port| (protocol, port))) {
                let packet = Packet { from: from.address, to: SocketAddr::new(to.address, port), protocol };
                let is_allowed = allows(objects, from, to, protocol, port);
                let connection =
                    Connection { from: sender.clone(), to: receiver.clone(), protocol: Protocol::parse(protocol).unwrap(), port };
                let is_decided =
                    [Direction::Egress, Direction::Ingress].iter().all(|it| decide(&policies, *it, &connection).allows());
                assert_eq!(is_decided, is_allowed, "{packet:?} with {}", json!(objects));
                all.push((*tap, packet));
                allowed.extend(is_allowed.then_some(packet));
            }
        }
        (all, allowed)
    }

    fn arriving(&mut self, packets: &[(usize, Packet)]) -> BTreeSet<Packet> {
        let mut arrived = BTreeSet::new();
        self.source_port += 1;
        for (tap, packet) in packets {
            self.taps[*tap].send(*packet, self.source_port);
        }
        sleep(Duration::from_millis(5));
        self.taps.iter().for_each(|tap| tap.collect(self.source_port, &mut arrived));
        arrived
    }
}

fn party(end: &End<'_>) -> Party {
    let pod = (!end.pod.is_null()).then(|| PeerGroup::of(&serde_json::from_value(end.pod.clone()).unwrap()));
    Party {
        address: end.address,
        pod,
        namespace_labels: serde_json::from_value(end.namespace_labels.clone()).unwrap_or_default(),
    }
}

#[test]
fn real_packets_and_a_plain_model_agree_on_every_pair() {
    let mut world = World::start();
    let (mut sent, mut dropped) = (0, 0);
    for seed in 0..SETS {
        let random = &mut StdRng::seed_from_u64(seed);
        world.relabel(random);
        let objects: Vec<Value> = (0..random.random_range(1..=4)).map(|number| policy(random, number)).collect();
        objects.iter().for_each(|object| world.cluster.api.put(object.clone()));
        for unused in world.cluster.api.list("networkpolicies") {
            if !objects.iter().any(|object| object["metadata"]["name"] == unused["metadata"]["name"]) {
                world.cluster.api.delete("networkpolicies", unused["metadata"]["name"].as_str().unwrap(), "Background");
            }
        }
        let (packets, expected) = world.expected(&objects);
        let began = Instant::now();
        // Twice in a row, so that no state on the way counts.
        let mut agreements = 0;
        while agreements < 2 {
            sleep(Duration::from_millis(20));
            let arrived = world.arriving(&packets);
            agreements = if arrived == expected { agreements + 1 } else { 0 };
            let (too_many, missing) = (&arrived - &expected, &expected - &arrived);
            assert!(
                began.elapsed() < WAIT_TIMEOUT,
                "seed {seed}: {too_many:?} arrive, {missing:?} do not, with {}",
                json!(objects)
            );
        }
        sent += packets.len();
        dropped += packets.len() - expected.len();
    }
    assert!((sent / 10..sent * 9 / 10).contains(&dropped), "the policies test too little: {dropped} of {sent} are dropped");
}
