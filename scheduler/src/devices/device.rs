//! ResourceSlices and their devices, parsed once.

use std::sync::Arc;

use k8s_openapi::api::{
    core::v1::{NodeSelector, NodeSelectorTerm},
    resource::v1 as resource,
};
use parking_lot::Mutex;
use trireme_cel::{DeviceAttribute, DeviceInput};
use trireme_placement::nodes::{LabelMap, NodeTerm};

use super::capacity::{Capacity, amount};

/// The nodes that can use a device.
#[derive(Debug)]
pub enum Reach {
    Node(Arc<str>),
    All,
    /// The API allows exactly one term.
    Term(Box<NodeSelectorTerm>, NodeTerm),
}

impl Reach {
    fn new(name: Option<&str>, selector: Option<&NodeSelector>, all_nodes: Option<bool>) -> Option<Arc<Self>> {
        let term = selector.and_then(|selector| selector.node_selector_terms.first());
        let reach = match (name.filter(|name| !name.is_empty()), term) {
            (Some(name), _) => Self::Node(name.into()),
            (None, Some(term)) => Self::Term(Box::new(term.clone()), NodeTerm::new(term)),
            (None, None) if all_nodes == Some(true) => Self::All,
            (None, None) => return None,
        };
        Some(Arc::new(reach))
    }

    pub fn includes(&self, node: &str, labels: &LabelMap) -> bool {
        match self {
            Self::Node(name) => **name == *node,
            Self::All => true,
            Self::Term(_, term) => term.matches(node, labels),
        }
    }

    /// The only node, if it is given by name.
    pub fn node(&self) -> Option<&Arc<str>> {
        if let Self::Node(name) = self { Some(name) } else { None }
    }
}

/// One counter of a counter set, with an amount in nano units.
#[derive(Debug)]
pub struct CounterAmount {
    pub set: String,
    pub name: String,
    pub nanos: i128,
}

fn counter_amounts<'a>(set: &str, counters: impl IntoIterator<Item = (&'a String, &'a resource::Counter)>) -> Vec<CounterAmount> {
    let amounts = counters.into_iter().map(|(name, counter)| CounterAmount {
        set: set.to_owned(),
        name: name.clone(),
        nanos: amount(&counter.value).nanos(),
    });
    amounts.collect()
}

#[derive(Debug)]
pub struct Device {
    pub driver: Arc<str>,
    pub name: String,
    pub reach: Arc<Reach>,
    /// By their names as the driver gave them, with or without a domain.
    attributes: Vec<(String, DeviceAttribute)>,
    pub capacities: Vec<(String, Capacity)>,
    pub consumes: Vec<CounterAmount>,
    pub taints: Vec<resource::DeviceTaint>,
    /// `allowMultipleAllocations`.
    pub is_shareable: bool,
    pub binds_to_node: bool,
    pub binding_conditions: Option<Vec<String>>,
    pub binding_failure_conditions: Option<Vec<String>>,
    /// Why the scheduler cannot use the device's pool.
    pub unsupported: Option<&'static str>,
    /// The latest results of selectors, by their numbers. They go away with this version of the slice.
    pub selections: Mutex<Vec<(u64, bool)>>,
}

fn attribute(given: &resource::DeviceAttribute) -> Option<DeviceAttribute> {
    if let Some(value) = given.bool {
        Some(DeviceAttribute::Bool(value))
    } else if let Some(value) = given.int {
        Some(DeviceAttribute::Int(value))
    } else if let Some(text) = &given.string {
        Some(DeviceAttribute::String(text.clone()))
    } else {
        given.version.clone().map(DeviceAttribute::Version)
    }
}

impl Device {
    fn new(driver: &Arc<str>, reach: Arc<Reach>, given: &resource::Device) -> Self {
        let attributes = given.attributes.iter().flatten();
        let unsupported = if attributes.clone().any(|(_, value)| attribute(value).is_none()) {
            Some("device(s) have list attributes, which the scheduler does not support")
        } else if given.node_allocatable_resource_mappings.as_ref().is_some_and(|mappings| !mappings.is_empty()) {
            Some("device(s) have nodeAllocatableResourceMappings, which the scheduler does not support")
        } else {
            None
        };
        let consumed = given.consumes_counters.iter().flatten();
        Self {
            driver: Arc::clone(driver),
            name: given.name.clone(),
            reach,
            attributes: attributes.filter_map(|(name, value)| Some((name.clone(), attribute(value)?))).collect(),
            capacities: given.capacity.iter().flatten().map(|(name, it)| (name.clone(), Capacity::new(it))).collect(),
            consumes: consumed.flat_map(|set| counter_amounts(&set.counter_set, &set.counters)).collect(),
            taints: given.taints.clone().unwrap_or_default(),
            is_shareable: given.allow_multiple_allocations == Some(true),
            binds_to_node: given.binds_to_node == Some(true),
            binding_conditions: given.binding_conditions.clone().filter(|names| !names.is_empty()),
            binding_failure_conditions: given.binding_failure_conditions.clone().filter(|names| !names.is_empty()),
            unsupported,
            selections: Mutex::default(),
        }
    }

    /// Domain and identifier. A name without a domain is in the driver's domain.
    pub fn qualified<'a>(&'a self, name: &'a str) -> (&'a str, &'a str) {
        name.split_once('/').unwrap_or((&self.driver, name))
    }

    pub fn attribute(&self, name: &str) -> Option<&DeviceAttribute> {
        let wanted = self.qualified(name);
        self.attributes.iter().find(|(own, _)| self.qualified(own) == wanted).map(|(_, value)| value)
    }

    /// What selectors see.
    pub fn input(&self) -> DeviceInput {
        let mut input = DeviceInput::new(&self.driver, self.is_shareable);
        for (name, value) in &self.attributes {
            let (domain, name) = self.qualified(name);
            input.add_attribute(domain, name, value);
        }
        for (name, capacity) in &self.capacities {
            let (domain, name) = self.qualified(name);
            input.add_capacity(domain, name, capacity.total.to_string());
        }
        input
    }
}

#[derive(Debug)]
pub struct Slice {
    pub generation: i64,
    /// How many slices the pool has in this generation.
    pub slice_count: i64,
    /// One for the slice, or one for each device. None for a slice of counters, which matters only through other slices' devices.
    pub reaches: Vec<Arc<Reach>>,
    pub devices: Vec<Arc<Device>>,
    pub counters: Vec<CounterAmount>,
}

impl Slice {
    pub fn new(spec: &resource::ResourceSliceSpec) -> Self {
        let driver: Arc<str> = spec.driver.as_str().into();
        let common = Reach::new(spec.node_name.as_deref(), spec.node_selector.as_ref(), spec.all_nodes);
        let devices = spec.devices.iter().flatten().filter_map(|device| {
            let reach = match &common {
                Some(reach) => Arc::clone(reach),
                None => Reach::new(device.node_name.as_deref(), device.node_selector.as_ref(), device.all_nodes)?,
            };
            Some(Arc::new(Device::new(&driver, reach, device)))
        });
        let devices: Vec<Arc<Device>> = devices.collect();
        let counters: Vec<CounterAmount> =
            spec.shared_counters.iter().flatten().flat_map(|set| counter_amounts(&set.name, &set.counters)).collect();
        let reaches = match common {
            Some(_) if devices.is_empty() && !counters.is_empty() => Vec::new(),
            Some(reach) => vec![reach],
            None => devices.iter().map(|device| Arc::clone(&device.reach)).collect(),
        };
        Self { generation: spec.pool.generation, slice_count: spec.pool.resource_slice_count, reaches, devices, counters }
    }
}
