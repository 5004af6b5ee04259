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
    let Some(status) = pod.status.as_ref().filter(|_| pod.metadata.generation != Some(1)) else { return Cow::Borrowed(spec) };
    let mut conditions = status.conditions.iter().flatten();
    let is_infeasible = conditions.any(|it| it.type_ == "PodResizePending" && it.reason.as_deref() == Some("Infeasible"));
    let raise = |desired: &mut Option<core::ResourceRequirements>,
                 allocated: &Option<Requests>,
                 actual: &Option<core::ResourceRequirements>| {
        let (Some(desired), Some(actual)) = (desired.as_mut().and_then(|desired| desired.requests.as_mut()), actual) else {
            return;
        };
        for name in ["cpu", "memory"] {
            let wanted = desired.remove(name).filter(|_| !is_infeasible);
            let reported = [allocated, &actual.requests].into_iter().flatten().filter_map(|requests| requests.get(name).cloned());
            let highest = reported.chain(wanted).max_by_key(|text| Quantity::parse(&text.0).ok());
            desired.extend(highest.map(|amount| (name.to_owned(), amount)));
        }
    };
    let statuses = [&status.container_statuses, &status.init_container_statuses].into_iter().flatten().flatten();
    let statuses: HashMap<&str, &core::ContainerStatus> = statuses.map(|status| (status.name.as_str(), status)).collect();
    let mut spec = spec.clone();
    for container in spec.containers.iter_mut().chain(spec.init_containers.iter_mut().flatten()) {
        if let Some(status) = statuses.get(container.name.as_str()) {
            raise(&mut container.resources, &status.allocated_resources, &status.resources);
        }
    }
    raise(&mut spec.resources, &status.allocated_resources, &status.resources);
    Cow::Owned(spec)
}
