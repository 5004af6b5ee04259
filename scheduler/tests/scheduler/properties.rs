//! Properties for random clusters and pods: nodes are never overcommitted, anti-affinity holds, and the scheduler's view of the
//! cluster does not depend on the order of changes.

use std::{collections::BTreeMap, sync::Arc};

use proptest::prelude::*;
use serde_json::json;
use trireme_scheduler::{
    cluster::Cluster,
    plugins::{self, Filters},
    pod::PodInfo,
    schedule::{Decision, ScheduleAlgorithm},
};

use crate::common::{NodeCase, PodCase, set_node};

fn node(number: usize, zone: usize, cpu: usize) -> NodeCase {
    serde_json::from_value(
        json!({ "name": format!("n{number}"), "zone": format!("z{zone}"), "allocatable": { "cpu": cpu, "pods": 5 } }),
    )
    .unwrap()
}

/// Application, CPUs, whether the pod has anti-affinity to its own application, and priority. The ranges are small, so that pods
/// compete.
type PodChoice = (usize, usize, bool, i32);

fn pod(name: usize, (app, cpu, apart, priority): PodChoice) -> Arc<PodInfo> {
    let label = format!("app{app}");
    let term = json!([{ "topologyKey": "kubernetes.io/hostname", "labelSelector": { "matchLabels": { "app": label } } }]);
    let affinity = json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": term } });
    let spec = if apart { json!({ "affinity": affinity }) } else { json!({}) };
    let case: PodCase = serde_json::from_value(json!({
        "name": format!("p{name}"), "labels": { "app": label }, "owner": label, "requests": { "cpu": cpu },
        "priority": priority, "spec": spec,
    }))
    .unwrap();
    case.infos().remove(0)
}

fn choice() -> impl Strategy<Value = PodChoice> {
    (0..3_usize, 0..3_usize, any::<bool>(), 0..3)
}

#[derive(Clone, Debug)]
enum Operation {
    Node(usize, usize, usize),
    RemoveNode(usize),
    Place(usize, PodChoice, usize),
    RemovePod(usize),
    Preempt(PodChoice),
}

fn step() -> impl Strategy<Value = Operation> {
    prop_oneof![
        2 => (0..4_usize, 0..3_usize, 0..6_usize).prop_map(|(node, zone, cpu)| Operation::Node(node, zone, cpu)),
        1 => (0..4_usize).prop_map(Operation::RemoveNode),
        4 => (0..12_usize, choice(), 0..4_usize).prop_map(|(name, choice, node)| Operation::Place(name, choice, node)),
        2 => (0..12_usize).prop_map(Operation::RemovePod),
        1 => choice().prop_map(Operation::Preempt),
    ]
}

/// The results of all filters and scores, for each node and each kind of pod.
fn results(cluster: &mut Cluster) -> Vec<String> {
    cluster.update_node_order();
    let order = cluster.nodes_in_order().to_vec();
    let mut results = Vec::new();
    for app in 0..3 {
        for apart in [false, true] {
            let probe = pod(99, (app, 1, apart, 1));
            let filters = Filters::new(&probe, cluster);
            let scores = plugins::score(&probe, cluster, &order);
            for (index, score) in order.iter().zip(scores) {
                let (node, spec) = cluster.node(*index).unwrap();
                results.push(format!("{} {:?} {score} {:?}", node.name, filters.check(node, spec), node.requested));
            }
        }
    }
    results
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_view_of_the_cluster_depends_only_on_the_current_objects(steps in proptest::collection::vec(step(), 1..60)) {
        let mut cluster = Cluster::new();
        let mut nodes = BTreeMap::new();
        let mut pods = BTreeMap::new();
        let mut algorithm = ScheduleAlgorithm::new(0);
        for step in steps {
            match step {
                Operation::Node(number, zone, cpu) => {
                    set_node(&mut cluster, &node(number, zone, cpu));
                    nodes.insert(number, (zone, cpu));
                }
                Operation::RemoveNode(number) => {
                    cluster.remove_node(&format!("n{number}"));
                    nodes.remove(&number);
                }
                Operation::Place(name, choice, number) => {
                    cluster.assign(&pod(name, choice), &format!("n{number}"));
                    pods.insert(name, (choice, number));
                }
                Operation::RemovePod(name) => {
                    cluster.remove_pod(&pod(name, (0, 0, false, 0)).uid);
                    pods.remove(&name);
                }
                Operation::Preempt(choice) => {
                    let incoming = pod(98, choice);
                    if let Decision::Unschedulable(diagnosis) = algorithm.schedule(&incoming, &mut cluster) {
                        let plan = algorithm.preempt(&incoming, &mut cluster, &diagnosis);
                        let victims = plan.map_or_else(|_| Vec::new(), |plan| plan.victims);
                        prop_assert!(victims.iter().all(|victim| victim.priority < incoming.priority));
                    }
                }
            }
        }
        let mut rebuilt = Cluster::new();
        pods.iter().for_each(|(name, (choice, number))| rebuilt.assign(&pod(*name, *choice), &format!("n{number}")));
        nodes.iter().for_each(|(number, (zone, cpu))| set_node(&mut rebuilt, &node(*number, *zone, *cpu)));
        prop_assert_eq!(results(&mut cluster), results(&mut rebuilt));
    }

    #[test]
    fn nodes_are_not_overcommitted_and_anti_affinity_holds(sizes in proptest::collection::vec((0..3_usize, 0..6_usize), 1..6),
                                choices in proptest::collection::vec(choice(), 1..40), seed in any::<u64>()) {
        let mut cluster = Cluster::new();
        sizes.iter().enumerate().for_each(|(number, (zone, cpu))| set_node(&mut cluster, &node(number, *zone, *cpu)));
        let mut algorithm = ScheduleAlgorithm::new(seed);
        for (name, choice) in choices.into_iter().enumerate() {
            let pod = pod(name, choice);
            if let Decision::Node(node) = algorithm.schedule(&pod, &mut cluster) {
                cluster.assign(&pod, &node);
            }
        }
        for (_, node, spec) in cluster.nodes() {
            prop_assert!(!spec.allocatable.any_below(&node.requested));
            prop_assert!(node.pods.len() as i64 <= spec.max_pods);
            for loner in node.pods.values().filter(|pod| !pod.affinity.required_anti.is_empty()) {
                let same = node.pods.values().filter(|pod| pod.labels() == loner.labels()).count();
                prop_assert_eq!(same, 1);
            }
        }
    }
}

/// The test has no time limit, but it would be very slow if each decision visited every pod.
#[test]
fn a_large_cluster_is_filled_evenly() {
    let mut cluster = Cluster::new();
    for number in 0..1000 {
        let mut node = node(number, number % 3, 4);
        node.allocatable.insert("pods".to_owned(), json!(110));
        set_node(&mut cluster, &node);
    }
    let mut algorithm = ScheduleAlgorithm::new(1);
    let mut per_zone: BTreeMap<(usize, String), usize> = BTreeMap::new();
    for name in 0..5000 {
        let pod = pod(name, (name % 10, 0, false, 0));
        let Decision::Node(node) = algorithm.schedule(&pod, &mut cluster) else { panic!("every pod fits") };
        cluster.assign(&pod, &node);
        let index = cluster.node_named(&node).unwrap();
        *per_zone.entry((name % 10, cluster.node(index).unwrap().1.zone().1.to_owned())).or_default() += 1;
    }
    assert_eq!(per_zone.len(), 30);
    assert!(per_zone.values().all(|count| (166..=167).contains(count)), "{per_zone:?}");
}
