use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Service;
use proptest::prelude::*;
use serde_json::Value;
use trireme_controlloop::meta::name;
use trireme_placement::pod_summary::PodSummary;

use super::{
    super::service_endpoints::{MAX_ENDPOINTS_PER_SLICE, NodeLocation, desired, template},
    *,
};
use crate::endpoints::backends::samples::{pod, service};

/// The slices after the plan was applied.
fn applied(existing: &[Arc<EndpointSlice>], plan: &Plan, next_name: &mut usize) -> Vec<Arc<EndpointSlice>> {
    let mut slices: BTreeMap<String, EndpointSlice> =
        existing.iter().map(|slice| (name(&slice.metadata).to_owned(), (**slice).clone())).collect();
    for slice in &plan.delete {
        slices.remove(name(&slice.metadata));
    }
    for slice in &plan.update {
        slices.insert(name(&slice.metadata).to_owned(), slice.clone());
    }
    for slice in &plan.create {
        *next_name += 1;
        let mut slice = slice.clone();
        slice.metadata.name = Some(format!("web-{next_name:04}"));
        slices.insert(format!("web-{next_name:04}"), slice);
    }
    slices.into_values().map(Arc::new).collect()
}

/// Pods with addresses that sort like the numbers.
fn pods(numbers: impl IntoIterator<Item = usize>) -> Vec<Arc<PodSummary>> {
    let one =
        |number: usize| pod(&format!("p{number:04}"), &format!("10.1.{}.{}", number / 100, 100 + number % 100), Value::Null);
    numbers.into_iter().map(one).collect()
}

fn no_zone(_: &str) -> Option<NodeLocation> {
    Some(NodeLocation::default())
}

fn plan(service: &Service, existing: &[Arc<EndpointSlice>], desired: Desired) -> Plan {
    super::plan(&template(service), existing, desired, None)
}

fn writes(plan: &Plan) -> (usize, usize, usize) {
    (plan.create.len(), plan.update.len(), plan.delete.len())
}

#[test]
fn slices_are_filled_and_changed_only_if_needed() {
    let plain = service(Value::Null);
    let mut names = 0;
    let first = plan(&plain, &[], desired(&plain, &pods(0..250), no_zone));
    assert_eq!(writes(&first), (3, 0, 0));
    let slices = applied(&[], &first, &mut names);
    assert_eq!(writes(&plan(&plain, &slices, desired(&plain, &pods(0..250), no_zone))), (0, 0, 0));
    let more = plan(&plain, &slices, desired(&plain, &pods(0..260), no_zone));
    assert_eq!(writes(&more), (0, 1, 0), "they go to the slice with room");
    let fewer = plan(&plain, &slices, desired(&plain, &pods(100..250), no_zone));
    assert_eq!(writes(&fewer), (0, 0, 1), "only the empty slice is deleted");
    let swapped = plan(&plain, &slices, desired(&plain, &pods((0..99).chain(100..251)), no_zone));
    assert_eq!(writes(&swapped), (0, 1, 0), "a new endpoint goes to the slice that is written anyway");
}

#[test]
fn a_service_without_endpoints_has_one_empty_slice() {
    let plain = service(Value::Null);
    let mut names = 0;
    let empty = plan(&plain, &[], desired(&plain, &[], no_zone));
    assert_eq!(writes(&empty), (1, 0, 0));
    let slices = applied(&[], &empty, &mut names);
    assert_eq!(plan(&plain, &slices, desired(&plain, &[], no_zone)), Plan::default());
    let filled = plan(&plain, &slices, desired(&plain, &pods(0..1), no_zone));
    assert_eq!(writes(&filled), (1, 0, 1), "the ports differ");
}

proptest! {
    /// After every change each endpoint is in exactly one slice, no slice is too large, and a second plan writes nothing.
    #[test]
    fn each_endpoint_is_in_one_slice(rounds in proptest::collection::vec(proptest::collection::btree_set(0_usize..330, 0..330), 1..5)) {
        let plain = service(Value::Null);
        let mut names = 0;
        let mut slices = Vec::new();
        for numbers in rounds {
            let wanted = desired(&plain, &pods(numbers.clone()), no_zone);
            let step = plan(&plain, &slices, wanted.clone());
            slices = applied(&slices, &step, &mut names);
            let held: Vec<String> = slices
                .iter()
                .flat_map(|slice| slice.endpoints.iter().flatten())
                .map(|endpoint| endpoint.target_ref.clone().unwrap().name.unwrap())
                .collect();
            let unique: BTreeSet<&String> = held.iter().collect();
            prop_assert_eq!(unique.len(), held.len());
            prop_assert_eq!(held.len(), numbers.len());
            prop_assert!(slices.iter().all(|slice| slice.endpoints.as_ref().is_none_or(|list| list.len() <= MAX_ENDPOINTS_PER_SLICE)));
            prop_assert_eq!(plan(&plain, &slices, wanted), Plan::default());
        }
    }
}
