//! Indexes over the assigned pods: how many similar pods each node has. So a selector is evaluated once for each distinct set of
//! labels, not once for each pod.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use trireme_controlloop::ObjectKey;

use crate::{
    constraints::AffinityTerm,
    node::NodeIndex,
    pod::{PodClass, PodInfo},
};

/// The number of pods on each node.
type Counts = BTreeMap<NodeIndex, usize>;

fn increase(counts: &mut Counts, node: NodeIndex) {
    *counts.entry(node).or_default() += 1;
}

fn decrease(counts: &mut Counts, node: NodeIndex) {
    let count = counts.get_mut(&node);
    assert!(count.is_some(), "a pod must be counted before it is removed");
    if let Some(count) = count {
        *count -= 1;
        if *count == 0 {
            counts.remove(&node);
        }
    }
}

/// The pods of one class on each node. `terminating` has those that are being deleted, `live` has the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ClassCounts {
    live: Counts,
    terminating: Counts,
}

/// Assigned pods by namespace and labels.
#[derive(Clone, Debug, Default)]
pub struct ClassIndex {
    namespaces: HashMap<Arc<str>, HashMap<Arc<PodClass>, ClassCounts>>,
}

impl ClassIndex {
    pub fn add(&mut self, pod: &PodInfo, node: NodeIndex) {
        let classes = self.namespaces.entry(Arc::clone(&pod.class.namespace)).or_default();
        let counts = classes.entry(Arc::clone(&pod.class)).or_default();
        increase(if pod.terminating { &mut counts.terminating } else { &mut counts.live }, node);
    }

    pub fn remove(&mut self, pod: &PodInfo, node: NodeIndex) {
        let Some(classes) = self.namespaces.get_mut(&pod.class.namespace) else { return };
        let Some(counts) = classes.get_mut(&pod.class) else { return };
        decrease(if pod.terminating { &mut counts.terminating } else { &mut counts.live }, node);
        if *counts == ClassCounts::default() {
            classes.remove(&pod.class);
            if classes.is_empty() {
                self.namespaces.remove(&pod.class.namespace);
            }
        }
    }

    /// Replaces a class by the equal one of the assigned pods, so that it is in memory only once.
    pub fn share(&self, class: &mut Arc<PodClass>) {
        if let Some((known, _)) = self.namespaces.get(&class.namespace).and_then(|classes| classes.get_key_value(class)) {
            *class = Arc::clone(known);
        }
    }

    pub fn has_namespace(&self, namespace: &str) -> bool {
        self.namespaces.contains_key(namespace)
    }

    /// Calls `found` with nodes and numbers of live pods, for the classes of one namespace that `matches` accepts.
    pub fn visit_live(&self, namespace: &str, matches: impl Fn(&PodClass) -> bool, mut found: impl FnMut(NodeIndex, usize)) {
        let classes = self.namespaces.get(namespace).into_iter().flatten();
        for (_, counts) in classes.filter(|(class, _)| matches(class)) {
            for (node, count) in &counts.live {
                found(*node, *count);
            }
        }
    }

    /// Calls `found` with nodes and numbers of pods, for the classes that `matches` accepts in the namespaces that
    /// `selects_namespace` accepts.
    pub fn visit_matching(
        &self,
        selects_namespace: impl Fn(&str) -> bool,
        matches: impl Fn(&PodClass) -> bool,
        mut found: impl FnMut(NodeIndex, usize),
    ) {
        let selected = self.namespaces.iter().filter(|(namespace, _)| selects_namespace(namespace));
        let classes = selected.flat_map(|(_, classes)| classes);
        for (_, counts) in classes.filter(|(class, _)| matches(class)) {
            for (node, count) in counts.live.iter().chain(&counts.terminating) {
                found(*node, *count);
            }
        }
    }
}

/// Live pods by the uid of the controller that owns them.
#[derive(Clone, Debug, Default)]
pub struct ControllerIndex {
    controllers: HashMap<Arc<str>, Counts>,
}

impl ControllerIndex {
    pub fn add(&mut self, pod: &PodInfo, node: NodeIndex) {
        if let Some(controller) = &pod.controller
            && !pod.terminating
        {
            increase(self.controllers.entry(Arc::clone(controller)).or_default(), node);
        }
    }

    pub fn remove(&mut self, pod: &PodInfo, node: NodeIndex) {
        if pod.terminating {
            return;
        }
        let Some(controller) = &pod.controller else { return };
        let Some(counts) = self.controllers.get_mut(controller) else { return };
        decrease(counts, node);
        if counts.is_empty() {
            self.controllers.remove(controller);
        }
    }

    /// The nodes and numbers of live pods of one controller.
    pub fn pods_by_node<'a>(&'a self, controller: &str) -> impl Iterator<Item = (NodeIndex, usize)> + 'a {
        self.controllers.get(controller).into_iter().flatten().map(|(node, count)| (*node, *count))
    }
}

/// Live pods by their PodGroup.
#[derive(Clone, Debug, Default)]
pub struct GroupIndex {
    /// The number of pods in all, and on each node.
    groups: HashMap<ObjectKey, (usize, Counts)>,
}

impl GroupIndex {
    pub fn add(&mut self, pod: &PodInfo, node: NodeIndex) {
        if let Some(group) = &pod.group
            && !pod.terminating
        {
            let (total, counts) = self.groups.entry(group.clone()).or_default();
            *total += 1;
            increase(counts, node);
        }
    }

    pub fn remove(&mut self, pod: &PodInfo, node: NodeIndex) {
        if pod.terminating {
            return;
        }
        let Some(group) = &pod.group else { return };
        let Some((total, counts)) = self.groups.get_mut(group) else { return };
        decrease(counts, node);
        *total -= 1;
        if *total == 0 {
            self.groups.remove(group);
        }
    }

    pub fn count(&self, group: &ObjectKey) -> usize {
        self.groups.get(group).map_or(0, |(total, _)| *total)
    }

    pub fn nodes(&self, group: &ObjectKey) -> impl Iterator<Item = NodeIndex> {
        self.groups.get(group).into_iter().flat_map(|(_, counts)| counts.keys().copied())
    }
}

/// How an affinity term of an assigned pod affects new pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TermRole {
    RequiredAntiAffinity,
    RequiredAffinity,
    /// Has the weight, which is negative for anti-affinity.
    Preferred(i64),
}

impl TermRole {
    /// The weight of such a term in the scores for a new pod that it matches, if it has one.
    pub fn weight_for(self, pod: &PodInfo) -> Option<i64> {
        let is_ignored = pod.profile.ignores_preferred_terms_of_existing_pods && pod.affinity.preferred.is_empty();
        match self {
            Self::RequiredAffinity if !is_ignored => Some(pod.profile.hard_pod_affinity_weight),
            Self::Preferred(weight) if !is_ignored => Some(weight),
            _ => None,
        }
    }
}

/// The role and the [identity](AffinityTerm::identity) of a term.
pub type TermKey = (TermRole, Arc<str>);

/// One term, and the nodes whose pods have it.
#[derive(Clone, Debug)]
pub struct TermEntry {
    pub term: AffinityTerm,
    nodes: Counts,
}

impl TermEntry {
    /// The nodes and their numbers of pods with this term.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeIndex, usize)> + '_ {
        self.nodes.iter().map(|(node, count)| (*node, *count))
    }
}

/// The distinct affinity terms of all assigned pods.
#[derive(Clone, Debug, Default)]
pub struct TermIndex {
    entries: BTreeMap<TermKey, TermEntry>,
}

pub fn terms_of(pod: &PodInfo) -> impl Iterator<Item = (TermRole, &AffinityTerm)> {
    let affinity = &pod.affinity;
    let anti = affinity.required_anti.iter().map(|term| (TermRole::RequiredAntiAffinity, term));
    let required = affinity.required.iter().map(|term| (TermRole::RequiredAffinity, term));
    let preferred = affinity.preferred.iter().map(|(weight, term)| (TermRole::Preferred(*weight), term));
    anti.chain(required).chain(preferred)
}

impl TermIndex {
    pub fn add(&mut self, pod: &PodInfo, node: NodeIndex) {
        for (role, term) in terms_of(pod) {
            let entry = self.entries.entry((role, Arc::clone(&term.identity)));
            let entry = entry.or_insert_with(|| TermEntry { term: term.clone(), nodes: Counts::new() });
            increase(&mut entry.nodes, node);
        }
    }

    pub fn remove(&mut self, pod: &PodInfo, node: NodeIndex) {
        for (role, term) in terms_of(pod) {
            let key = (role, Arc::clone(&term.identity));
            let Some(entry) = self.entries.get_mut(&key) else { continue };
            decrease(&mut entry.nodes, node);
            if entry.nodes.is_empty() {
                self.entries.remove(&key);
            }
        }
    }

    pub fn pods_by_node(&self, key: &TermKey) -> impl Iterator<Item = (NodeIndex, usize)> {
        self.entries.get(key).into_iter().flat_map(TermEntry::nodes)
    }

    pub fn entries(&self) -> impl Iterator<Item = (TermRole, &TermEntry)> {
        self.entries.iter().map(|((role, _), entry)| (*role, entry))
    }
}
