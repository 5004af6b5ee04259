//! Runs the cases in `tests/cases/*.yaml`. Each has nodes, assigned pods, and pods to schedule with the expected results.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::Deserialize;
use trireme_placement::nodes::LabelMap;
use trireme_scheduler::{
    cluster::Cluster,
    preemption::PreemptionPlan,
    profile::Profile,
    schedule::{Decision, ScheduleAlgorithm},
};

use crate::common::{self, NodeCase, PodCase, set_node};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Case {
    name: String,
    /// As in a KubeSchedulerConfiguration.
    #[serde(default)]
    profile: Option<serde_json::Value>,
    nodes: Vec<NodeCase>,
    #[serde(default)]
    budgets: Vec<trireme_placement::disruption_budget::DisruptionBudget>,
    /// The selectors of services in the default namespace, by name.
    #[serde(default)]
    services: BTreeMap<String, LabelMap>,
    /// The labels of namespaces, by name.
    #[serde(default)]
    namespaces: BTreeMap<String, LabelMap>,
    #[serde(default)]
    pods: Vec<PodCase>,
    schedule: Vec<CaseStep>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct CaseStep {
    pod: PodCase,
    /// The expected node of all copies.
    #[serde(default)]
    node: Option<String>,
    /// The expected number of copies on each node.
    #[serde(default)]
    per_node: Option<BTreeMap<String, usize>>,
    /// The expected number of copies in each zone.
    #[serde(default)]
    per_zone: Option<BTreeMap<String, usize>>,
    /// The expected message if the last copy is unschedulable.
    #[serde(default)]
    message: Option<String>,
    /// The expected node and victims of preemption.
    #[serde(default)]
    preempts: Option<(String, BTreeSet<String>)>,
}

#[derive(Default)]
struct StepResult {
    per_node: BTreeMap<String, usize>,
    per_zone: BTreeMap<String, usize>,
    message: Option<String>,
    preempts: Option<(String, BTreeSet<String>)>,
}

fn run_step(step: &CaseStep, profile: &Arc<Profile>, cluster: &mut Cluster, algorithm: &mut ScheduleAlgorithm) -> StepResult {
    let mut result = StepResult::default();
    for pod in step.pod.infos_with(profile) {
        match algorithm.schedule(&pod, cluster) {
            Decision::Node(node) => {
                cluster.assign(&pod, &node);
                let zone = cluster.node_named(&node).and_then(|index| cluster.node(index)).unwrap().1.zone().1.to_owned();
                *result.per_node.entry(node.to_string()).or_default() += 1;
                *result.per_zone.entry(zone).or_default() += 1;
            }
            Decision::Unschedulable(diagnosis) => {
                let plan = algorithm.preempt(&pod, cluster, &diagnosis);
                result.message = Some(diagnosis.message(plan.as_ref().err()));
                let names = |plan: PreemptionPlan| plan.victims.iter().map(|victim| victim.name.to_string()).collect();
                result.preempts = plan.ok().map(|plan| (plan.node.to_string(), names(plan)));
            }
        }
    }
    result
}

fn run_case(case: &Case, seed: u64) {
    let mut cluster = Cluster::new();
    case.nodes.iter().for_each(|node| set_node(&mut cluster, node));
    case.budgets.iter().for_each(|budget| cluster.budgets.set(budget));
    case.namespaces.iter().for_each(|(name, labels)| cluster.set_namespace(name, labels.clone()));
    case.services.iter().for_each(|(name, selector)| cluster.set_service("default", name, selector));
    for pod in case.pods.iter().flat_map(PodCase::infos) {
        let node = pod.node_name.clone().expect("pods under `pods` need a node");
        cluster.assign(&pod, &node);
    }
    let mut algorithm = ScheduleAlgorithm::new(seed);
    let profile = &common::config(case.profile.as_slice()).profiles[0];
    for step in &case.schedule {
        let result = run_step(step, profile, &mut cluster, &mut algorithm);
        let case_name = || format!("{}: pod {} with seed {seed}", case.name, step.pod.name);
        assert_eq!(result.message, step.message, "{}", case_name());
        if step.message.is_some() {
            assert_eq!(result.preempts, step.preempts, "{}", case_name());
            continue;
        }
        let copies = step.pod.copies.unwrap_or(1);
        let expected_per_node = step.per_node.clone().or_else(|| step.node.clone().map(|node| BTreeMap::from([(node, copies)])));
        assert!(expected_per_node.is_some() || step.per_zone.is_some(), "{} has no expected result", case_name());
        if let Some(expected) = expected_per_node {
            assert_eq!(result.per_node, expected, "{}", case_name());
        }
        if let Some(expected) = &step.per_zone {
            assert_eq!(&result.per_zone, expected, "{}", case_name());
        }
    }
}

#[test]
fn all_cases() {
    let dir = std::env::current_dir().unwrap().join("tests/cases");
    let mut count = 0;
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let text = std::fs::read_to_string(&path).unwrap();
        let cases: Vec<Case> = trireme_text::yaml::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        for case in &cases {
            // The expected results must not depend on the tie-breaking.
            (0..5).for_each(|seed| run_case(case, seed));
            count += 1;
        }
    }
    assert!(count >= 35, "only {count} cases were found");
}
