//! Which machines pending pods need, and which nodes the cluster can do without.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use trireme_scheduler::{
    cluster::Cluster,
    forecast::{Forecast, Supply, ZoneSupply},
    node::NodeSpec,
};

use crate::common::{NodeCase, PodCase, set_node};

const ZONES: [&str; 3] = ["a", "b", "c"];

fn case<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// The nodes have 4 CPUs. Pods without a node are pending.
fn forecast(nodes: &[Value], pods: &[Value]) -> Forecast {
    let mut cluster = Cluster::new();
    nodes.iter().for_each(|node| set_node(&mut cluster, &case(node.clone())));
    let mut pending = Vec::new();
    for pod in pods.iter().flat_map(|pod| case::<PodCase>(pod.clone()).infos()) {
        match pod.node_name.clone() {
            Some(node) => cluster.assign(&pod, &node),
            None => pending.push(pod),
        }
    }
    Forecast::new(cluster, pending)
}

fn template(zone: &str) -> NodeSpec {
    NodeSpec::new(&case::<NodeCase>(json!({"name": "template", "zone": zone})).object())
}

/// The zone of each new machine.
fn grow(mut forecast: Forecast, limit: usize) -> String {
    let zones = ZONES.map(|zone| ZoneSupply { node: template(zone), machines: 0 }).to_vec();
    forecast.grow(vec![Supply { limit, zones }]).iter().map(|needed| ZONES[needed.zone]).collect()
}

fn pods(copies: usize, cpu: &str, spec: Value) -> Value {
    json!({"copies": copies, "owner": "web", "labels": {"app": "web"}, "requests": {"cpu": cpu}, "spec": spec})
}

fn spread() -> Value {
    json!({"topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone",
        "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "web"}}}]})
}

fn apart(app: &str) -> Value {
    json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [
        {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": app}}}]}}})
}

#[test]
fn machines_are_added_only_where_pods_would_fit() {
    let cases = [
        ("evenly over the zones", pods(20, "1", json!({})), 99, "abca"),
        ("up to the limit", pods(20, "1", json!({})), 2, "ab"),
        ("none while there is room", pods(4, "1", json!({})), 99, ""),
        ("none for a pod that is too large", pods(2, "5", json!({})), 99, ""),
        ("none for a label that they lack", pods(2, "1", json!({"nodeSelector": {"gpu": "yes"}})), 99, ""),
        ("in the pod's zone", pods(5, "1", json!({"nodeSelector": {"topology.kubernetes.io/zone": "c"}})), 99, "cc"),
        ("one for each pod with anti-affinity", pods(4, "1m", apart("web")), 99, "abc"),
    ];
    for (name, pods, limit, expected) in cases {
        assert_eq!(grow(forecast(&[json!({"name": "old", "zone": "a"})], &[pods]), limit), expected, "{name}");
    }
}

#[test]
fn a_spread_gets_a_machine_only_in_the_full_zone() {
    let nodes = ZONES.map(|zone| json!({"name": zone, "zone": zone}));
    let filler = json!({"name": "filler", "node": "b", "requests": {"cpu": "4"}});
    assert_eq!(grow(forecast(&nodes, &[filler, pods(9, "1", spread())]), 99), "b");
}

#[test]
fn pods_of_one_size_with_different_rules_are_counted_apart() {
    let group = |app: &str| json!({"name": app, "copies": 3, "owner": app, "labels": {"app": app}, "spec": apart(app)});
    assert_eq!(grow(forecast(&[json!({"name": "old", "zone": "a"})], &[group("db"), group("web")]), 99), "ab");
}

#[test]
fn daemons_and_machines_on_their_way_count() {
    let mut forecast = forecast(&[], &[pods(6, "1", json!({}))]);
    forecast.set_daemons(&case::<PodCase>(json!({"name": "logs", "owner": "logs", "requests": {"cpu": "2"}})).objects());
    forecast.expect_node("joining", &template("c"));
    assert_eq!(grow(forecast, 99), "ab");
}

#[test]
fn a_node_can_go_only_if_its_pods_fit_elsewhere() {
    let nodes = ["x", "y", "z"].map(|name| json!({ "name": name }));
    let pod = |name: &str, node: &str, cpu: &str| json!({"name": name, "node": node, "requests": {"cpu": cpu}});
    let mut forecast = forecast(&nodes, &[pod("p", "x", "1"), pod("q", "x", "3"), pod("r", "y", "2"), pod("s", "z", "2")]);
    assert!(!forecast.vacate("x", &["default/p", "default/q"]));
    // The failed attempt has left nothing behind.
    assert!(forecast.vacate("y", &["default/r"]));
    assert!(!forecast.vacate("z", &["default/s"]));
}

/// Prints the figures of `docs/performance.md`.
#[test]
fn ten_thousand_pods_on_a_thousand_full_nodes() {
    let nodes: Vec<Value> =
        (0..1000).map(|node| json!({"name": format!("n{node}"), "zone": ZONES[node % 3], "allocatable": {"cpu": "0"}})).collect();
    for (name, spec) in [("plain", json!({})), ("spread over zones", spread())] {
        let forecast = forecast(&nodes, &[pods(10_000, "100m", spec)]);
        let started = tokio::time::Instant::now();
        let machines = grow(forecast, 1000).len();
        println!("{name}: {:.2?}", started.elapsed());
        assert!((250..=252).contains(&machines), "{name}: {machines}");
    }
}
