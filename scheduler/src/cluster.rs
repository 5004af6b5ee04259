//! The scheduler's view of the cluster, updated with each change of an object: nodes with the resources in use, and indexes with
//! which spreading and affinity are evaluated without visiting every pod.
//!
//! **Invariant:** the view depends only on the current objects, not on the order of the changes that led to them.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use k8s_openapi::api::resource::v1::DeviceClass;
use trireme_placement::nodes::LabelMap;
use trireme_primitives::selector::LabelSelector;

use crate::{
    budgets::Budgets,
    constraints::Namespaces,
    devices::view::DeviceView,
    journal::{Journal, NodeChange},
    node::{NodeIndex, NodeSpec, NodeState},
    pod::PodInfo,
    pod_index::{ClassIndex, ControllerIndex, GroupIndex, TermIndex},
    volumes::view::StorageView,
};

#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// A slot is in use while the node has an object, pods or nominated pods.
    slots: Vec<Option<NodeState>>,
    free: Vec<NodeIndex>,
    by_name: HashMap<Arc<str>, NodeIndex>,
    /// The node of each assigned pod, by the pod's uid.
    assigned: HashMap<Arc<str>, NodeIndex>,
    /// The nominated node of each pod that has one, by the pod's uid.
    nominated: HashMap<Arc<str>, NodeIndex>,
    /// The nodes that have an object, alternating between the zones.
    order: Vec<NodeIndex>,
    order_is_stale: bool,
    /// The number of nodes that have an object.
    node_count: usize,
    /// Increases when a node is added or removed, or more than its taints change.
    nodes_version: u64,
    pub(crate) journal: Journal,
    /// The number of assigned pods with each priority.
    priorities: BTreeMap<i32, usize>,
    pub(crate) groups: GroupIndex,
    pub budgets: Budgets,
    pub(crate) classes: ClassIndex,
    pub(crate) controllers: ControllerIndex,
    pub(crate) terms: TermIndex,
    pub storage: StorageView,
    devices: DeviceView,
    /// The number of nodes that have each image.
    image_nodes: HashMap<Arc<str>, usize>,
    namespaces: Namespaces,
    /// Selectors of services by namespace and name.
    services: BTreeMap<(Arc<str>, Arc<str>), LabelSelector>,
}

impl Cluster {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds or updates a node. Returns its previous spec.
    pub fn set_node(&mut self, name: &str, spec: Arc<NodeSpec>) -> Option<Arc<NodeSpec>> {
        let index = self.slot_for(name);
        for image in spec.images.keys() {
            *self.image_nodes.entry(Arc::clone(image)).or_default() += 1;
        }
        let old = self.slots[index].as_mut().and_then(|node| node.spec.replace(Arc::clone(&spec)));
        if let Some(old) = &old {
            self.remove_images(old);
        }
        match &old {
            Some(old) if *old == spec => {}
            // These change for a whole zone when it is lost or returns, just when many pods wait.
            Some(old) if old.differs_only_in_taints(&spec) => self.journal.record(index, NodeChange::Taints),
            _ => self.on_nodes_changed(),
        }
        self.node_count += usize::from(old.is_none());
        self.order_is_stale |= old.as_ref().is_none_or(|old| old.zone() != spec.zone());
        old
    }

    pub fn remove_node(&mut self, name: &str) {
        let Some(&index) = self.by_name.get(name) else { return };
        let Some(old) = self.slots[index].as_mut().and_then(|node| node.spec.take()) else { return };
        self.remove_images(&old);
        self.on_nodes_changed();
        self.node_count -= 1;
        self.order_is_stale = true;
        self.drop_slot_if_unused(index);
    }

    /// One node can change the domains and the image scores of all others.
    fn on_nodes_changed(&mut self) {
        self.nodes_version += 1;
        self.journal.interrupt();
    }

    fn remove_images(&mut self, spec: &NodeSpec) {
        for image in spec.images.keys() {
            if let Some(count) = self.image_nodes.get_mut(image) {
                *count -= 1;
                if *count == 0 {
                    self.image_nodes.remove(image);
                }
            }
        }
    }

    fn slot_for(&mut self, name: &str) -> NodeIndex {
        if let Some(&index) = self.by_name.get(name) {
            return index;
        }
        let name: Arc<str> = name.into();
        let node = NodeState { name: Arc::clone(&name), ..NodeState::default() };
        let index = match self.free.pop() {
            Some(index) => {
                self.slots[index] = Some(node);
                index
            }
            None => {
                self.slots.push(Some(node));
                self.slots.len() - 1
            }
        };
        self.by_name.insert(name, index);
        index
    }

    fn drop_slot_if_unused(&mut self, index: NodeIndex) {
        if let Some(node) =
            self.slots[index].take_if(|node| node.spec.is_none() && node.pods.is_empty() && node.nominated.is_empty())
        {
            self.by_name.remove(&node.name);
            self.free.push(index);
        }
    }

    /// Assigns a pod to a node. Any earlier assignment or nomination of the pod ends.
    pub fn assign(&mut self, pod: &Arc<PodInfo>, node: &str) {
        self.remove_pod(&pod.uid);
        self.nominate(pod, None);
        let index = self.slot_for(node);
        self.assign_at(pod, index);
        self.journal.record(index, NodeChange::Assigned(Arc::clone(pod)));
    }

    /// Undoes [`Self::unassign`]. The journal records neither.
    pub(crate) fn assign_at(&mut self, pod: &Arc<PodInfo>, index: NodeIndex) {
        let Some(node) = self.slots[index].as_mut() else { return };
        node.add(pod);
        self.storage.add_user(pod, &node.name);
        self.assigned.insert(Arc::clone(&pod.uid), index);
        self.classes.add(pod, index);
        self.controllers.add(pod, index);
        self.groups.add(pod, index);
        self.terms.add(pod, index);
        *self.priorities.entry(pod.priority).or_default() += 1;
    }

    /// Removes a pod from its node. Returns both.
    pub fn remove_pod(&mut self, uid: &str) -> Option<(Arc<PodInfo>, NodeIndex)> {
        let (pod, index) = self.unassign(uid)?;
        self.journal.record(index, NodeChange::Unassigned(Arc::clone(&pod)));
        self.drop_slot_if_unused(index);
        Some((pod, index))
    }

    /// As [`Self::remove_pod`], but keeps the node's slot, so that [`Self::assign_at`] can undo it.
    pub(crate) fn unassign(&mut self, uid: &str) -> Option<(Arc<PodInfo>, NodeIndex)> {
        let index = self.assigned.remove(uid)?;
        let node = self.slots[index].as_mut()?;
        let pod = node.pods.get(uid).map(Arc::clone)?;
        node.remove(&pod);
        self.storage.remove_user(&pod, &node.name);
        self.classes.remove(&pod, index);
        self.controllers.remove(&pod, index);
        self.groups.remove(&pod, index);
        self.terms.remove(&pod, index);
        if let Some(count) = self.priorities.remove(&pod.priority).filter(|count| *count > 1) {
            self.priorities.insert(pod.priority, count - 1);
        }
        Some((pod, index))
    }

    /// Reserves room on a node for a pod that preempts others there. `None` ends the reservation.
    pub fn nominate(&mut self, pod: &Arc<PodInfo>, node: Option<&str>) {
        if let Some(index) = self.nominated.remove(&pod.uid) {
            if let Some(state) = self.slots[index].as_mut() {
                state.nominated.retain(|other| other.uid != pod.uid);
            }
            self.journal.record(index, NodeChange::Nominations);
            self.drop_slot_if_unused(index);
        }
        if let Some(name) = node {
            let index = self.slot_for(name);
            if let Some(state) = self.slots[index].as_mut() {
                state.nominated.push(Arc::clone(pod));
                self.nominated.insert(Arc::clone(&pod.uid), index);
                self.journal.record(index, NodeChange::Nominations);
            }
        }
    }

    /// Ends the nomination of a pod. Returns the pod if it had one.
    pub fn remove_nomination(&mut self, uid: &str) -> Option<Arc<PodInfo>> {
        let node = self.slots[self.nominated_node(uid)?].as_ref()?;
        let pod = node.nominated.iter().find(|pod| &*pod.uid == uid).cloned()?;
        self.nominate(&pod, None);
        Some(pod)
    }

    /// Ends the nominations of all pods with a lower priority on a node. Returns these pods.
    pub fn remove_lower_nominations(&mut self, node: &str, priority: i32) -> Vec<Arc<PodInfo>> {
        let node = self.by_name.get(node).and_then(|index| self.slots[*index].as_ref());
        let nominated = node.into_iter().flat_map(|node| &node.nominated);
        let lower: Vec<Arc<PodInfo>> = nominated.filter(|pod| pod.priority < priority).cloned().collect();
        for pod in &lower {
            self.nominate(pod, None);
        }
        lower
    }

    pub fn nominated_node(&self, uid: &str) -> Option<NodeIndex> {
        self.nominated.get(uid).copied()
    }

    pub fn devices(&self) -> &DeviceView {
        &self.devices
    }

    /// Changes the view of devices, and records the nodes whose own devices that affects.
    pub fn change_devices<T>(&mut self, change: impl FnOnce(&mut DeviceView) -> T) -> T {
        let result = change(&mut self.devices);
        let mut nodes = std::mem::take(&mut self.devices.inventory.changed_nodes);
        nodes.dedup();
        for index in nodes.iter().filter_map(|node| self.by_name.get(node)) {
            self.journal.record(*index, NodeChange::Devices);
        }
        result
    }

    /// `None` removes the class. Returns whether anything has changed.
    pub fn set_device_class(&mut self, name: &str, class: Option<DeviceClass>) -> bool {
        let is_changed = self.devices.set_class(name, class);
        if is_changed {
            self.journal.interrupt();
        }
        is_changed
    }

    pub fn set_namespace(&mut self, name: &str, labels: LabelMap) {
        if self.namespaces.get(name) != Some(&labels) {
            self.remove_namespace(name);
            self.namespaces.insert(name.into(), labels);
        }
    }

    pub fn remove_namespace(&mut self, name: &str) {
        self.namespaces.remove(name);
        // This can change which affinity terms select the namespace's pods, including removed pods that a reader still counts.
        if self.classes.has_namespace(name) || self.journal.has_removal_in(name) {
            self.journal.interrupt();
        }
    }

    pub fn namespaces(&self) -> &Namespaces {
        &self.namespaces
    }

    /// Adds or updates a service. A service without a selector selects no pods.
    pub fn set_service(&mut self, namespace: &str, name: &str, selector: &LabelMap) {
        let key = (namespace.into(), name.into());
        if selector.is_empty() {
            self.services.remove(&key);
        } else {
            let labels = selector.iter().map(|(key, value)| (key.as_str(), value.as_str()));
            self.services.insert(key, LabelSelector::from_labels(labels));
        }
    }

    pub fn remove_service(&mut self, namespace: &str, name: &str) {
        self.services.remove(&(namespace.into(), name.into()));
    }

    /// The selectors of all services that select the pod.
    pub fn services_of<'a>(&'a self, pod: &'a PodInfo) -> impl Iterator<Item = &'a LabelSelector> {
        let first = (Arc::clone(&pod.class.namespace), Arc::from(""));
        self.services
            .range(first..)
            .take_while(|((namespace, _), _)| *namespace == pod.class.namespace)
            .map(|(_, selector)| selector)
            .filter(|selector| selector.matches(pod.labels()))
    }

    /// Must be called after changes of nodes, before [`Self::nodes_in_order`].
    pub fn update_node_order(&mut self) {
        if !self.order_is_stale {
            return;
        }
        self.order_is_stale = false;
        let mut zones: BTreeMap<(&str, &str), Vec<(&str, NodeIndex)>> = BTreeMap::new();
        for (index, node) in self.slots.iter().enumerate() {
            let Some(node) = node else { continue };
            if let Some(spec) = &node.spec {
                zones.entry(spec.zone()).or_default().push((&node.name, index));
            }
        }
        for nodes in zones.values_mut() {
            nodes.sort_unstable();
        }
        let longest = zones.values().map(Vec::len).max().unwrap_or(0);
        self.order.clear();
        for position in 0..longest {
            let one_per_zone = zones.values().filter_map(|nodes| nodes.get(position));
            self.order.extend(one_per_zone.map(|(_, index)| *index));
        }
    }

    pub fn nodes_in_order(&self) -> &[NodeIndex] {
        assert!(!self.order_is_stale, "the order of nodes must be updated before it is used");
        &self.order
    }

    pub fn node_count(&self) -> usize {
        self.node_count
    }

    pub fn nodes_version(&self) -> u64 {
        self.nodes_version
    }

    pub fn has_pods_below(&self, priority: i32) -> bool {
        self.priorities.keys().next().is_some_and(|lowest| *lowest < priority)
    }

    /// The number of slots. Every [`NodeIndex`] is smaller.
    pub fn slot_count(&self) -> usize {
        self.slots.len()
    }

    /// A node, if it has an object.
    pub fn node(&self, index: NodeIndex) -> Option<(&NodeState, &NodeSpec)> {
        let node = self.slots.get(index)?.as_ref()?;
        Some((node, node.spec.as_deref()?))
    }

    /// All nodes that have an object, in any order.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeIndex, &NodeState, &NodeSpec)> {
        self.slots.iter().enumerate().filter_map(|(index, node)| {
            let node = node.as_ref()?;
            Some((index, node, node.spec.as_deref()?))
        })
    }

    pub fn node_named(&self, name: &str) -> Option<NodeIndex> {
        let index = *self.by_name.get(name)?;
        self.node(index).map(|_| index)
    }

    pub fn assigned_pod(&self, uid: &str) -> Option<&Arc<PodInfo>> {
        self.slots[*self.assigned.get(uid)?].as_ref()?.pods.get(uid)
    }

    pub fn nodes_with_image(&self, image: &str) -> usize {
        self.image_nodes.get(image).copied().unwrap_or(0)
    }
}
