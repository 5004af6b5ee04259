//! The scheduler core with many waiting pods, several profiles, and PodGroups.

use std::{collections::BTreeSet, time::Duration};

use serde_json::{Value, json};
use trireme_controlloop::{ObjectKey, Update};
use trireme_scheduler::{
    action::{Action, GroupCondition, ObjectUpdate},
    scheduler_core::SchedulerCore,
};

use crate::common::{self, NodeCase, PodCase};

struct Scheduler {
    core: SchedulerCore,
    now: Duration,
}

/// What the core has done since the last look.
#[derive(Debug, Default)]
struct Actions {
    /// Pods and their nodes.
    bound: Vec<(String, String)>,
    unschedulable: Vec<String>,
    groups: Vec<GroupCondition>,
}

impl Scheduler {
    fn with(profiles: &[Value], nodes: &[&str]) -> Self {
        let mut scheduler = Self { core: SchedulerCore::new(&common::config(profiles)), now: Duration::ZERO };
        ObjectUpdate::first_lists().into_iter().for_each(|listed| scheduler.core.apply(listed, Duration::ZERO));
        nodes.iter().for_each(|node| scheduler.add_node(node));
        scheduler
    }

    fn add_node(&mut self, text: &str) {
        let node = trireme_text::yaml::from_str::<NodeCase>(text).unwrap().object();
        self.core.apply(ObjectUpdate::Node(Update::Present(node)), self.now);
    }

    fn add_pods(&mut self, text: &str) {
        for pod in trireme_text::yaml::from_str::<PodCase>(text).unwrap().objects() {
            self.core.apply(ObjectUpdate::Pod(Update::Present(pod)), self.now);
        }
    }

    fn delete_pod(&mut self, name: &str) {
        let gone = Update::Gone { key: ObjectKey::new("default", name), uid: format!("default/{name}"), last_state: None };
        self.core.apply(ObjectUpdate::Pod(gone), self.now);
    }

    fn add_group(&mut self, min_count: usize, topology_key: Option<&str>) {
        let constraints = topology_key.map(|key| json!({ "topology": [{ "key": key }] }));
        let spec = json!({ "schedulingPolicy": { "gang": { "minCount": min_count } }, "schedulingConstraints": constraints });
        let group = json!({ "metadata": { "namespace": "default", "name": "gang", "uid": "gang" }, "spec": spec });
        self.core.apply(ObjectUpdate::Group(Update::Present(serde_json::from_value(group).unwrap())), self.now);
    }

    fn add_members(&mut self, name: &str, copies: usize) {
        self.add_pods(&format!(
            "{{name: {name}, copies: {copies}, requests: {{cpu: 2}}, spec: {{schedulingGroup: {{podGroupName: gang}}}}}}"
        ));
    }

    /// Lets all back-offs end, and runs until there is nothing to do.
    fn run(&mut self) -> Actions {
        self.now += Duration::from_secs(11);
        self.core.advance(self.now);
        let mut actions = Actions::default();
        while let Some(action) = self.core.next(self.now) {
            match action {
                Action::Bind { pod, node } => actions.bound.push((pod.name.to_string(), node.to_string())),
                Action::ReportUnschedulable { message, .. } => actions.unschedulable.push(message),
                Action::ReportGroup { condition, .. } => actions.groups.push(condition),
                other => panic!("no pod has a volume: {other:?}"),
            }
        }
        actions
    }
}

#[test]
fn free_room_wakes_as_many_equal_pods_as_fit_and_one_more() {
    let mut scheduler = Scheduler::with(&[], &["{name: a}"]);
    scheduler.add_pods("{name: old, node: a, requests: {cpu: 4}}");
    scheduler.add_pods("{name: web, copies: 1000, requests: {cpu: 1}}");
    assert_eq!(scheduler.run().unschedulable.len(), 1000);
    scheduler.delete_pod("old");
    let actions = scheduler.run();
    assert_eq!(Vec::from_iter(actions.bound.iter().map(|(pod, _)| pod)), ["web-0", "web-1", "web-2", "web-3"]);
    assert_eq!(actions.unschedulable.len(), 1);
}

#[test]
fn a_woken_pod_that_is_deleted_or_fails_for_its_own_reason_wakes_the_next() {
    let term = "{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: shy}}}";
    let affinity = format!("{{podAntiAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: [{term}]}}}}");
    let mut scheduler = Scheduler::with(&[], &["{name: a}"]);
    scheduler.add_pods("{name: old, node: a, requests: {cpu: 4}}");
    scheduler.add_pods(&format!("{{name: loner, node: a, spec: {{affinity: {affinity}}}}}"));
    for (name, app) in [("deleted", "web"), ("excluded", "shy"), ("last", "web")] {
        scheduler.add_pods(&format!("{{name: {name}, labels: {{app: {app}}}, requests: {{cpu: 1}}}}"));
    }
    assert_eq!(scheduler.run().unschedulable.len(), 3);
    scheduler.delete_pod("old");
    scheduler.delete_pod("deleted");
    assert_eq!(scheduler.run().bound, [("last".to_owned(), "a".to_owned())]);
}

#[test]
fn each_pod_gets_the_profile_that_it_names_and_other_names_are_left_alone() {
    let packing = json!([{ "name": "NodeResourcesFit", "args": { "scoringStrategy": { "type": "MostAllocated" } } }]);
    let mut scheduler =
        Scheduler::with(&[json!({}), json!({ "schedulerName": "packer", "pluginConfig": packing })], &["{name: a}", "{name: b}"]);
    scheduler.add_pods("{name: old, node: b, requests: {cpu: 2, memory: 4Gi}, spec: {schedulerName: foreign}}");
    for name in ["default-scheduler", "packer", "foreign"] {
        scheduler.add_pods(&format!("{{name: {name}, spec: {{schedulerName: {name}}}}}"));
    }
    assert_eq!(scheduler.run().bound, [("default-scheduler", "a"), ("packer", "b")].map(|(pod, node)| (pod.into(), node.into())));
}

#[test]
fn a_gang_is_bound_all_or_none() {
    let mut scheduler = Scheduler::with(&[], &["{name: a}"]);
    scheduler.add_members("early", 2);
    assert_eq!(scheduler.run().unschedulable, [r#"waiting for the pod group "gang" to be created"#; 2]);
    scheduler.add_group(3, None);
    assert!(scheduler.run().unschedulable[0].starts_with("waiting for minCount pods"));

    scheduler.add_members("late", 1);
    let actions = scheduler.run();
    let why = "pod group is unschedulable: only 2 of 3 pods fit: 0/1 nodes are available: 1 Insufficient cpu.";
    assert_eq!(
        (actions.bound.len(), actions.unschedulable.len(), actions.groups),
        (0, 3, vec![GroupCondition::Unschedulable { message: why.to_owned() }])
    );
    scheduler.add_pods("{name: other, requests: {cpu: 4}}");
    assert_eq!(scheduler.run().bound.len(), 1, "the gang holds no room");

    scheduler.add_node("{name: b, allocatable: {cpu: 6}}");
    scheduler.add_members("surplus", 1);
    let actions = scheduler.run();
    assert_eq!((actions.bound.len(), actions.groups), (3, vec![GroupCondition::Scheduled]));
    scheduler.delete_pod("other");
    assert_eq!(scheduler.run().bound.len(), 1, "further pods come one by one");
}

#[test]
fn a_gang_stays_in_one_zone() {
    let nodes = ["{name: a1, zone: a}", "{name: b1, zone: b}", "{name: b2, zone: b}", "{name: c1, zone: c}"];
    let mut scheduler = Scheduler::with(&[], &nodes);
    scheduler.add_group(3, Some("topology.kubernetes.io/zone"));
    scheduler.add_members("member", 3);
    let used: BTreeSet<String> = scheduler.run().bound.into_iter().map(|(_, node)| node).collect();
    assert_eq!(Vec::from_iter(used), ["b1", "b2"]);
    scheduler.add_members("more", 2);
    let actions = scheduler.run();
    assert!(matches!(&actions.bound[..], [(_, node)] if node.starts_with('b')), "{actions:?}");
    assert!(actions.unschedulable[0].contains("not enough room in one topology.kubernetes.io/zone"), "{actions:?}");
}
