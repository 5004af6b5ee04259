//! What a pod takes from its node during a resize: the highest of its desired, allocated and actual requests (KEP-1287).

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
};

use k8s_openapi::{api::core::v1 as core, apimachinery::pkg::api::resource::Quantity as QuantityText};
use trireme_primitives::quantity::Quantity;

type Requests = BTreeMap<String, QuantityText>;

/// The spec with the requests that count. Desired ones do not if the node will never grant them.
pub fn effective_spec<'a>(pod: &core::Pod, spec: &'a core::PodSpec) -> Cow<'a, core::PodSpec> {
    // The spec of a pod in its first generation has never been resized.
    if pod.metadata.generation == Some(1) {
        return Cow::Borrowed(spec);
    }
    let Some(status) = &pod.status else { return Cow::Borrowed(spec) };
    let mut conditions = status.conditions.iter().flatten();
    let is_infeasible = conditions.any(|it| it.type_ == "PodResizePending" && it.reason.as_deref() == Some("Infeasible"));
    let statuses = [&status.container_statuses, &status.init_container_statuses].into_iter().flatten().flatten();
    let statuses: HashMap<&str, &core::ContainerStatus> = statuses.map(|status| (status.name.as_str(), status)).collect();
    let mut spec = spec.clone();
    for container in spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten()) {
        if let Some(status) = statuses.get(container.name.as_str()) {
            raise_requests(
                &mut container.resources,
                status.allocated_resources.as_ref(),
                status.resources.as_ref(),
                is_infeasible,
            );
        }
    }
    raise_requests(&mut spec.resources, status.allocated_resources.as_ref(), status.resources.as_ref(), is_infeasible);
    Cow::Owned(spec)
}

/// Sets the CPU and memory requests in `desired` to the highest of the three amounts. An infeasible desired amount does not
/// count.
fn raise_requests(
    desired: &mut Option<core::ResourceRequirements>,
    allocated: Option<&Requests>,
    actual: Option<&core::ResourceRequirements>,
    is_infeasible: bool,
) {
    let Some(desired) = desired.as_mut().and_then(|desired| desired.requests.as_mut()) else { return };
    let Some(actual) = actual else { return };
    for name in ["cpu", "memory"] {
        let mut wanted = desired.remove(name);
        if is_infeasible {
            wanted = None;
        }
        let reported =
            [allocated, actual.requests.as_ref()].into_iter().flatten().filter_map(|requests| requests.get(name).cloned());
        if let Some(highest) = reported.chain(wanted).max_by_key(|text| Quantity::parse(&text.0).ok()) {
            desired.insert(name.to_owned(), highest);
        }
    }
}
