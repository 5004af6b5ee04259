//! Distributes endpoints over the slices of one owner, with as few writes as possible.

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::{
    api::discovery::v1::{Endpoint, EndpointPort, EndpointSlice},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use trireme_controlloop::meta::is_deleting;
use trireme_primitives::ip_family::IpFamily;

use crate::endpoints::backends::{TargetPort, set_trigger};

pub const SERVICE_NAME: &str = "kubernetes.io/service-name";
pub const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";

/// What all endpoints of a slice have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SliceGroup {
    pub family: IpFamily,
    pub ports: Vec<TargetPort>,
}

/// Endpoints by address and pod UID, for each group. A group without endpoints gets one empty slice.
pub type Desired = BTreeMap<SliceGroup, BTreeMap<Identity, Endpoint>>;
pub type Identity = (String, String);

/// What the slices of one owner have in common.
pub struct SliceTemplate {
    /// The metadata of a new slice. Existing slices get its labels, and its annotations if it has any.
    pub metadata: ObjectMeta,
    pub max_endpoints: usize,
}

/// What to write.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    pub create: Vec<EndpointSlice>,
    pub update: Vec<EndpointSlice>,
    pub delete: Vec<EndpointSlice>,
}

fn identity(endpoint: &Endpoint) -> Identity {
    let uid = endpoint.target_ref.as_ref().and_then(|target| target.uid.clone()).unwrap_or_default();
    (endpoint.addresses.first().cloned().unwrap_or_default(), uid)
}

fn group_of(slice: &EndpointSlice) -> Option<SliceGroup> {
    let mut ports: Vec<TargetPort> = slice.ports.iter().flatten().map(to_target_port).collect();
    ports.sort();
    Some(SliceGroup { family: IpFamily::from_name(&slice.address_type)?, ports })
}

fn to_target_port(port: &EndpointPort) -> TargetPort {
    TargetPort {
        name: port.name.clone().filter(|name| !name.is_empty()),
        protocol: port.protocol.clone().unwrap_or_else(|| "TCP".to_owned()),
        port: port.port.unwrap_or_default(),
        app_protocol: port.app_protocol.clone(),
    }
}

/// Plans the writes that turn the existing slices into the desired ones. An endpoint stays in its slice.
pub fn plan(template: &SliceTemplate, existing: &[Arc<EndpointSlice>], desired: Desired, trigger: Option<Timestamp>) -> Plan {
    let mut plan = Plan::default();
    let mut by_group: BTreeMap<SliceGroup, Vec<&EndpointSlice>> = BTreeMap::new();
    for slice in existing.iter().filter(|slice| !is_deleting(&slice.metadata)) {
        match group_of(slice).filter(|group| desired.contains_key(group)) {
            Some(group) => by_group.entry(group).or_default().push(slice),
            None => plan.delete.push((**slice).clone()),
        }
    }
    for (group, endpoints) in desired {
        let slices = by_group.remove(&group).unwrap_or_default();
        let writer = GroupPlanner { template, group: &group, trigger };
        writer.distribute(endpoints, &slices, &mut plan);
    }
    plan
}

/// A slice, or `None` for a new one, and the endpoints that it will have.
struct PlannedSlice<'a> {
    slice: Option<&'a EndpointSlice>,
    endpoints: Vec<Endpoint>,
}

impl PlannedSlice<'_> {
    fn is_changed(&self) -> bool {
        self.slice.is_none_or(|slice| slice.endpoints.as_deref().unwrap_or_default() != self.endpoints)
    }
}

/// Plans the slices of one group.
struct GroupPlanner<'a> {
    template: &'a SliceTemplate,
    group: &'a SliceGroup,
    trigger: Option<Timestamp>,
}

impl GroupPlanner<'_> {
    fn distribute(&self, mut endpoints: BTreeMap<Identity, Endpoint>, slices: &[&EndpointSlice], plan: &mut Plan) {
        let max_endpoints = self.template.max_endpoints;
        let only_placeholder = endpoints.is_empty();
        let mut planned_slices: Vec<PlannedSlice> = slices
            .iter()
            .map(|slice| {
                let stay = slice.endpoints.iter().flatten().filter_map(|endpoint| endpoints.remove(&identity(endpoint)));
                PlannedSlice { slice: Some(slice), endpoints: stay.take(max_endpoints).collect() }
            })
            .collect();
        // New endpoints go to slices that are written anyway, then to the fullest slice with room for all of them, then to new
        // slices.
        let mut new_endpoints: Vec<Endpoint> = endpoints.into_values().collect();
        for planned in planned_slices.iter_mut().filter(|planned| planned.is_changed() && !planned.endpoints.is_empty()) {
            let room = max_endpoints - planned.endpoints.len();
            planned.endpoints.extend(new_endpoints.drain(..room.min(new_endpoints.len())));
        }
        while !new_endpoints.is_empty() {
            let amount = new_endpoints.len().min(max_endpoints);
            let with_room = planned_slices.iter_mut().filter(|planned| planned.endpoints.len() + amount <= max_endpoints);
            match with_room.max_by_key(|planned| planned.endpoints.len()) {
                Some(planned) => planned.endpoints.extend(new_endpoints.drain(..amount)),
                None => planned_slices.push(PlannedSlice { slice: None, endpoints: new_endpoints.drain(..amount).collect() }),
            }
        }
        if only_placeholder && planned_slices.is_empty() {
            planned_slices.push(PlannedSlice { slice: None, endpoints: Vec::new() });
        }
        let mut has_placeholder = false;
        for planned in planned_slices {
            assert!(planned.endpoints.len() <= max_endpoints, "a slice holds {} endpoints", planned.endpoints.len());
            let is_placeholder = only_placeholder && !std::mem::replace(&mut has_placeholder, true);
            match planned.slice {
                Some(slice) if planned.endpoints.is_empty() && !is_placeholder => plan.delete.push(slice.clone()),
                Some(slice) => plan.update.extend(self.updated_slice(slice, planned.endpoints)),
                None => plan.create.push(self.new_slice(planned.endpoints)),
            }
        }
    }

    fn updated_slice(&self, slice: &EndpointSlice, endpoints: Vec<Endpoint>) -> Option<EndpointSlice> {
        let wanted = &self.template.metadata;
        let annotations = slice.metadata.annotations.clone().unwrap_or_default();
        let has_annotations = wanted.annotations.as_ref().is_none_or(|wanted| *wanted == annotations);
        let is_unchanged = slice.endpoints.as_deref().unwrap_or_default() == endpoints;
        if is_unchanged && has_annotations && slice.metadata.labels == wanted.labels {
            return None;
        }
        let mut next = EndpointSlice { endpoints: Some(endpoints), ..slice.clone() };
        next.metadata.labels.clone_from(&wanted.labels);
        if wanted.annotations.is_some() {
            next.metadata.annotations.clone_from(&wanted.annotations);
        }
        set_trigger(&mut next.metadata, self.trigger);
        Some(next)
    }

    fn new_slice(&self, endpoints: Vec<Endpoint>) -> EndpointSlice {
        let mut metadata = self.template.metadata.clone();
        set_trigger(&mut metadata, self.trigger);
        EndpointSlice {
            metadata,
            address_type: self.group.family.name().to_owned(),
            endpoints: Some(endpoints),
            ports: Some(self.group.ports.iter().map(to_endpoint_port).collect()),
        }
    }
}

fn to_endpoint_port(port: &TargetPort) -> EndpointPort {
    EndpointPort {
        // In a slice, a port without a name has an empty name.
        name: Some(port.name.clone().unwrap_or_default()),
        port: Some(port.port),
        protocol: Some(port.protocol.clone()),
        app_protocol: port.app_protocol.clone(),
    }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
