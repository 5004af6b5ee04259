//! Converts the devices that the search has found into the writes for a pod's claims.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::{
    api::{
        core::v1::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm},
        resource::v1::{
            AllocationResult, DeviceAllocationConfiguration, DeviceAllocationResult, DeviceRequestAllocationResult, ResourceClaim,
        },
    },
    apimachinery::pkg::api::resource::Quantity as QuantityText,
};
use rand::{RngExt, rngs::StdRng};

use super::{
    demand::Demand,
    device::Reach,
    extended::new_claim,
    search::{Choice, Pick, Solution},
    writes::ClaimWrite,
};
use crate::{node::NodeSpec, pod::PodInfo};

/// One write for each claim of the pod. `solution` must solve the demand's tasks on this node.
pub fn resource_claim_writes(
    pod: &PodInfo,
    demand: &Demand,
    solution: &Solution<'_>,
    node: &str,
    spec: &NodeSpec,
    rng: &mut StdRng,
) -> Vec<ClaimWrite> {
    let mut new_claims: Vec<_> = demand.pending.iter().map(|pending| (Arc::clone(&pending.claim), Vec::new())).collect();
    let requests: Vec<_> = demand.extended_on(spec).flat_map(|resource| resource.given.requests.clone()).collect();
    if !requests.is_empty() {
        let mappings = demand.extended_on(spec).flat_map(|resource| resource.given.mappings.clone()).collect();
        new_claims.push((Arc::new(new_claim(pod, requests, rng.random())), mappings));
    }
    let mut writes = Vec::new();
    for known in &demand.allocated {
        let claim = Arc::clone(&known.claim);
        let allocation = Arc::clone(&known.allocation);
        writes.push(ClaimWrite { claim, allocation, may_allocate: known.is_assumed, mappings: Vec::new() });
    }
    for (task, (claim, mappings)) in new_claims.into_iter().enumerate() {
        let picks: Vec<&Pick<'_>> = solution.0.iter().filter(|pick| pick.choice.task == task).collect();
        let devices = DeviceAllocationResult {
            results: non_empty(picks.iter().map(|pick| device_result(pick, rng)).collect()),
            config: non_empty(configurations(&claim, &picks)),
        };
        let node_selector = node_selector(&picks, node);
        let allocation = Arc::new(AllocationResult { devices: Some(devices), node_selector, allocation_timestamp: None });
        writes.push(ClaimWrite { claim, allocation, may_allocate: true, mappings });
    }
    writes
}

fn non_empty<T>(items: Vec<T>) -> Option<Vec<T>> {
    Some(items).filter(|items| !items.is_empty())
}

fn device_result(pick: &Pick<'_>, rng: &mut StdRng) -> DeviceRequestAllocationResult {
    let alternative = pick.choice.alternative();
    let device = pick.offer.device();
    let consumed = device.capacities.iter().zip(&pick.consumed);
    let consumed: BTreeMap<_, _> = consumed.map(|((name, _), amount)| (name.clone(), QuantityText(amount.to_string()))).collect();
    DeviceRequestAllocationResult {
        request: alternative.name.clone(),
        driver: pick.offer.pool_id.driver.to_string(),
        pool: pick.offer.pool_id.name.to_string(),
        device: device.name.clone(),
        admin_access: alternative.has_admin_access.then_some(true),
        tolerations: non_empty(alternative.tolerations.clone()),
        share_id: device.is_shareable.then(|| uuid::Builder::from_random_bytes(rng.random()).into_uuid().to_string()),
        consumed_capacity: Some(consumed).filter(|consumed| device.is_shareable && !consumed.is_empty()),
        binding_conditions: device.binding_conditions.clone(),
        binding_failure_conditions: device.binding_failure_conditions.clone(),
    }
}

/// The configurations of the classes come first, so that drivers let the claim's own configurations override them.
fn configurations(claim: &ResourceClaim, picks: &[&Pick<'_>]) -> Vec<DeviceAllocationConfiguration> {
    let mut choices: Vec<Choice<'_>> = picks.iter().map(|pick| pick.choice).collect();
    choices.dedup_by(|left, right| left.request.name == right.request.name);
    let mut all = Vec::new();
    for (position, choice) in choices.iter().enumerate() {
        let class = &choice.alternative().class;
        let users = choices.iter().filter(|other| Arc::ptr_eq(&other.alternative().class, class));
        // Each class is handled once, at the first choice that has it.
        if choices[..position].iter().any(|earlier| Arc::ptr_eq(&earlier.alternative().class, class)) {
            continue;
        }
        for config in class.spec.config.iter().flatten() {
            let requests = Some(users.clone().map(|it| it.alternative().name.clone()).collect());
            all.push(DeviceAllocationConfiguration { source: "FromClass".to_owned(), requests, opaque: config.opaque.clone() });
        }
    }
    for config in claim.spec.devices.iter().flat_map(|devices| devices.config.iter().flatten()) {
        let requests = config.requests.clone().and_then(non_empty);
        if requests.is_none() || choices.iter().any(|choice| choice.is_among(requests.as_deref())) {
            all.push(DeviceAllocationConfiguration { source: "FromClaim".to_owned(), requests, opaque: config.opaque.clone() });
        }
    }
    all
}

/// The nodes that reach all the devices. `None` stands for every node.
fn node_selector(picks: &[&Pick<'_>], node: &str) -> Option<NodeSelector> {
    let mut term = NodeSelectorTerm::default();
    for device in picks.iter().map(|pick| pick.offer.device()) {
        if device.binds_to_node || device.reach.node().is_some() {
            let values = Some(vec![node.to_owned()]);
            let name = NodeSelectorRequirement { key: "metadata.name".to_owned(), operator: "In".to_owned(), values };
            term = NodeSelectorTerm { match_fields: Some(vec![name]), match_expressions: None };
            break;
        }
        if let Reach::Term(own, _) = &*device.reach {
            add_new(&mut term.match_expressions, own.match_expressions.as_deref());
            add_new(&mut term.match_fields, own.match_fields.as_deref());
        }
    }
    (term != NodeSelectorTerm::default()).then(|| NodeSelector { node_selector_terms: vec![term] })
}

fn add_new(all: &mut Option<Vec<NodeSelectorRequirement>>, more: Option<&[NodeSelectorRequirement]>) {
    let Some(more @ [_, ..]) = more else { return };
    let all = all.get_or_insert_default();
    // The devices of a slice follow each other, and have the same term.
    if !all.ends_with(more) {
        all.extend_from_slice(more);
    }
}
