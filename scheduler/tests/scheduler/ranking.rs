//! Rankings, which follow the changes of a cluster, agree with the plugins, which look at every node and pod each time.

use std::sync::Arc;

use proptest::{collection::vec, option, prelude::*, sample::select};
use serde_json::{Value, json};
use trireme_placement::nodes::{Taint, TaintEffect};
use trireme_scheduler::{
    cluster::Cluster,
    diagnosis::PreemptionError,
    node::{HOSTNAME_LABEL, NodeIndex, NodeSpec, ZONE_LABEL},
    plugins::{self, Filters},
    pod::PodInfo,
    preemption::PreemptionPlan,
    profile::Profile,
    rejection::Rejection,
    schedule::{Decision, ScheduleAlgorithm},
};

use crate::common::{self, NodeCase, PodCase, set_node};

const NODES: usize = 8;

fn key() -> impl Strategy<Value = &'static str> {
    select(&[ZONE_LABEL, HOSTNAME_LABEL, "rack"][..])
}

fn selector() -> impl Strategy<Value = Value> {
    (0..2_u8).prop_map(|app| json!({ "matchLabels": { "app": app.to_string() } }))
}

fn term() -> impl Strategy<Value = Value> {
    (key(), selector(), option::weighted(0.3, selector()))
        .prop_map(|(key, pods, namespaces)| json!({ "topologyKey": key, "labelSelector": pods, "namespaceSelector": namespaces }))
}

fn affinity() -> impl Strategy<Value = Option<Value>> {
    let weighted = (1..100, term()).prop_map(|(weight, term)| json!({ "weight": weight, "podAffinityTerm": term }));
    option::weighted(0.3, (vec(term(), 0..3), vec(weighted, 0..3)).prop_map(|(required, preferred)| {
        json!({ "requiredDuringSchedulingIgnoredDuringExecution": required, "preferredDuringSchedulingIgnoredDuringExecution": preferred })
    }))
}

fn spread() -> impl Strategy<Value = Value> {
    let policy = || select(&["Honor", "Ignore"][..]);
    (key(), selector(), 1..3, 1..4, select(&["DoNotSchedule", "ScheduleAnyway"][..]), policy(), policy()).prop_map(
        |(key, selector, skew, domains, when, affinity, taints)| {
            json!({
                "topologyKey": key, "labelSelector": selector, "maxSkew": skew, "minDomains": domains, "whenUnsatisfiable": when,
                "nodeAffinityPolicy": affinity, "nodeTaintsPolicy": taints,
            })
        },
    )
}

/// A pod without its name, owner and labels.
fn template() -> impl Strategy<Value = Value> {
    let on_rack = json!({ "matchExpressions": [{ "key": "rack", "operator": "NotIn", "values": ["0"] }] });
    let node_affinity = select(vec![
        json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [on_rack] } }),
        json!({ "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 5, "preference": on_rack }] }),
    ]);
    let relations = (affinity(), affinity(), option::weighted(0.5, vec(spread(), 1..3)), option::weighted(0.3, node_affinity));
    (0..3, 0..3, option::weighted(0.1, Just([json!({ "containerPort": 80, "hostPort": 80 })])), any::<bool>(), relations).prop_map(
        |(cpu, priority, ports, tolerates, (near, apart, spread, nodes))| {
            let spec = json!({
                "affinity": { "podAffinity": near, "podAntiAffinity": apart, "nodeAffinity": nodes },
                "topologySpreadConstraints": spread, "tolerations": tolerates.then(|| [json!({ "operator": "Exists" })]),
            });
            json!({ "requests": { "cpu": cpu }, "priority": priority, "ports": Vec::from_iter(ports.into_iter().flatten()), "spec": spec })
        },
    )
}

fn node(number: usize) -> impl Strategy<Value = NodeCase> {
    let taint = option::weighted(0.3, select(&["NoSchedule", "PreferNoSchedule"][..]));
    (option::weighted(0.9, 0..3_u8), option::weighted(0.8, 0..5_u8), 1..6, taint, 0..3_i64).prop_map(
        move |(zone, rack, cpu, taint, image)| {
            serde_json::from_value(json!({
                "name": format!("n{number}"), "zone": zone.map(|zone| zone.to_string()), "allocatable": { "cpu": cpu, "pods": 6 },
                "labels": rack.map_or(json!({}), |rack| json!({ "rack": rack.to_string() })),
                "taints": Vec::from_iter(taint.map(|effect| json!({ "key": "t", "effect": effect }))),
                "images": [{ "names": ["app"], "sizeBytes": image << 28 }],
            }))
            .unwrap()
        },
    )
}

/// The number of a template, the owner, the label `app`, and whether the pod is in the second namespace.
type PodChoice = (usize, Option<u8>, u8, bool);

#[derive(Clone, Debug)]
enum Operation {
    SetNode(NodeCase),
    Taint { node: usize, effect: Option<TaintEffect>, unschedulable: bool },
    RemoveNode(usize),
    LabelNamespace(u8),
    Place { pod: PodChoice, node: usize, is_terminating: bool },
    Remove(usize),
    Schedule(PodChoice),
}

fn step() -> impl Strategy<Value = Operation> {
    let pod = || (0..3_usize, option::weighted(0.7, 0..2_u8), 0..2_u8, prop::bool::weighted(0.2));
    let effect = option::of(select(&[TaintEffect::NoSchedule, TaintEffect::PreferNoSchedule][..]));
    prop_oneof![
        4 => (0..NODES, effect, prop::bool::weighted(0.2)).prop_map(|(node, effect, unschedulable)| Operation::Taint { node, effect, unschedulable }),
        1 => (0..NODES).prop_flat_map(node).prop_map(Operation::SetNode),
        1 => (0..NODES).prop_map(Operation::RemoveNode),
        1 => (0..2_u8).prop_map(Operation::LabelNamespace),
        8 => (pod(), 0..=NODES, prop::bool::weighted(0.2)).prop_map(|(pod, node, is_terminating)| Operation::Place { pod, node, is_terminating }),
        6 => (0..80_usize).prop_map(Operation::Remove),
        24 => pod().prop_map(Operation::Schedule),
    ]
}

fn profile() -> impl Strategy<Value = Arc<Profile>> {
    let defaults = [(ZONE_LABEL, "DoNotSchedule"), ("rack", "ScheduleAnyway")]
        .map(|(key, when)| json!({ "topologyKey": key, "maxSkew": 2, "whenUnsatisfiable": when }));
    let tuned = json!({ "pluginConfig": [
        { "name": "PodTopologySpread", "args": { "defaultingType": "List", "defaultConstraints": defaults } },
        { "name": "InterPodAffinity", "args": { "hardPodAffinityWeight": 9, "ignorePreferredTermsOfExistingPods": true } },
        { "name": "NodeResourcesFit", "args": { "scoringStrategy": { "type": "MostAllocated" } } },
    ] });
    let unfiltered = ["InterPodAffinity", "NodeAffinity", "TaintToleration"].map(|name| json!({ "name": name }));
    select(vec![json!({}), json!({}), tuned, json!({ "plugins": { "filter": { "disabled": unfiltered } } })])
        .prop_map(|profile| common::config(&[profile]).profiles.remove(0))
}

pub fn plugin_results(pod: &PodInfo, cluster: &Cluster) -> Vec<(NodeIndex, Result<i64, Rejection>)> {
    let filters = Filters::new(pod, cluster);
    let checked: Vec<_> = cluster.nodes().map(|(index, node, spec)| (index, filters.check(node, spec))).collect();
    let feasible: Vec<NodeIndex> = checked.iter().filter(|(_, result)| result.is_ok()).map(|(index, _)| *index).collect();
    let mut scores = plugins::score(pod, cluster, &feasible).into_iter();
    checked.into_iter().map(|(index, result)| (index, result.map(|()| scores.next().unwrap()))).collect()
}

/// Whether the plugins accept the pod on the node once the victims, except for `spared`, are gone.
fn fits_without(pod: &PodInfo, plan: &PreemptionPlan, spared: Option<&PodInfo>, cluster: &Cluster) -> bool {
    let mut cluster = cluster.clone();
    plan.victims.iter().filter(|victim| Some(&***victim) != spared).for_each(|victim| drop(cluster.remove_pod(&victim.uid)));
    let (node, spec) = cluster.node(cluster.node_named(&plan.node).unwrap()).unwrap();
    Filters::new(pod, &cluster).check(node, spec).is_ok()
}

fn check_and_schedule(pod: &Arc<PodInfo>, cluster: &mut Cluster, algorithm: &mut ScheduleAlgorithm) -> Result<(), TestCaseError> {
    let expected = plugin_results(pod, cluster);
    if let Some(ranking) = algorithm.ranking(pod, cluster) {
        let mut results = ranking.results();
        results.sort();
        prop_assert_eq!(&results, &expected);
    }
    let score_of = |node| expected.iter().find(|(index, _)| Some(*index) == node).and_then(|(_, result)| result.as_ref().ok());
    let diagnosis = match algorithm.schedule(pod, cluster) {
        Decision::Node(node) => {
            prop_assert_eq!(score_of(cluster.node_named(&node)), expected.iter().filter_map(|(_, it)| it.as_ref().ok()).max());
            cluster.assign(pod, &node);
            return Ok(());
        }
        Decision::Unschedulable(diagnosis) => diagnosis,
    };
    let all: Vec<NodeIndex> = expected.iter().map(|(index, _)| *index).collect();
    let mut fresh = ScheduleAlgorithm::new(0);
    let Decision::Unschedulable(full) = fresh.schedule_among(pod, cluster, &all) else { panic!("the plugins find a node") };
    prop_assert_eq!((diagnosis.message(None), &diagnosis.plugins), (full.message(None), &full.plugins));

    let [plan, fresh_plan] = [algorithm.preempt(pod, cluster, &diagnosis), fresh.preempt(pod, cluster, &full)];
    let outcome = |plan: Result<PreemptionPlan, PreemptionError>| plan.map(|plan| (plan.node, plan.victims));
    prop_assert_eq!(outcome(plan.clone()), outcome(fresh_plan));
    if let Ok(plan) = plan {
        prop_assert!(fits_without(pod, &plan, None, cluster));
        prop_assert!(!fits_without(pod, &plan, plan.victims.last().map(AsRef::as_ref), cluster));
        cluster.nominate(pod, Some(&plan.node));
    }
    Ok(())
}

#[test]
fn a_namespace_can_change_its_labels_after_its_last_pod_is_removed() {
    let pod = |case: Value| serde_json::from_value::<PodCase>(case).unwrap().infos().remove(0);
    let term =
        json!({ "topologyKey": HOSTNAME_LABEL, "labelSelector": {}, "namespaceSelector": { "matchLabels": { "team": "a" } } });
    let spec = json!({ "affinity": { "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [term] } } });
    let (subject, other) = (pod(json!({ "spec": spec })), pod(json!({ "namespace": "other" })));
    for (before, after) in [("a", "b"), ("b", "a")] {
        let (mut cluster, mut algorithm) = (Cluster::new(), ScheduleAlgorithm::new(0));
        set_node(&mut cluster, &serde_json::from_value(json!({ "name": "node" })).unwrap());
        cluster.set_namespace("other", [("team".to_owned(), before.to_owned())].into());
        cluster.assign(&other, "node");
        assert_eq!(algorithm.ranking(&subject, &cluster).unwrap().best_node().is_some(), before != "a");

        cluster.remove_pod(&other.uid);
        cluster.set_namespace("other", [("team".to_owned(), after.to_owned())].into());
        assert_eq!(algorithm.ranking(&subject, &cluster).unwrap().best_node(), cluster.node_named("node"));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn rankings_agree_with_the_plugins(
        nodes in (0..NODES).map(node).collect::<Vec<_>>(),
        templates in vec(template(), 3),
        profile in profile(),
        steps in vec(step(), 1..80),
    ) {
        let (mut cluster, mut algorithm) = (Cluster::new(), ScheduleAlgorithm::new(0));
        nodes.iter().for_each(|node| set_node(&mut cluster, node));
        cluster.set_service("default", "service", &[("app".to_owned(), "0".to_owned())].into());
        let mut uids: Vec<Arc<str>> = Vec::new();
        for (number, step) in steps.into_iter().enumerate() {
            let mut pod = |(template, owner, app, is_elsewhere): PodChoice, terminating: bool| {
                let case = PodCase {
                    name: format!("p{number}"),
                    namespace: if is_elsewhere { "other" } else { "default" }.to_owned(),
                    owner: owner.map(|owner| owner.to_string()),
                    labels: [("app".to_owned(), json!(app.to_string())), ("index".to_owned(), json!(number.to_string()))].into_iter().collect(),
                    terminating,
                    ..serde_json::from_value(templates[template].clone()).unwrap()
                };
                let pod = case.infos_with(&profile).remove(0);
                uids.push(Arc::clone(&pod.uid));
                pod
            };
            match step {
                Operation::SetNode(node) => set_node(&mut cluster, &node),
                Operation::Taint { node, effect, unschedulable } => {
                    let Some((node, spec)) = cluster.node(node) else { continue };
                    let taints = Vec::from_iter(effect.map(|effect| Taint { key: "t".to_owned(), value: String::new(), effect }));
                    cluster.set_node(&node.name.clone(), Arc::new(NodeSpec { taints, unschedulable, ..spec.clone() }));
                }
                Operation::RemoveNode(number) => cluster.remove_node(&format!("n{number}")),
                Operation::LabelNamespace(app) => cluster.set_namespace("other", [("app".to_owned(), app.to_string())].into()),
                Operation::Place { pod: choice, node, is_terminating } => cluster.assign(&pod(choice, is_terminating), &format!("n{node}")),
                Operation::Schedule(choice) => check_and_schedule(&pod(choice, false), &mut cluster, &mut algorithm)?,
                Operation::Remove(at) => {
                    if let Some(at) = at.checked_rem(uids.len()) {
                        cluster.remove_nomination(&uids[at]);
                        cluster.remove_pod(&uids[at]);
                    }
                }
            }
        }
    }
}
