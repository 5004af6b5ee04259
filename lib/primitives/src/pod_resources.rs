//! The requests and limits of a whole pod.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{Container, PodSpec, ResourceRequirements},
    apimachinery::pkg::api::resource::Quantity as QuantityText,
};

use crate::quantity::Quantity;

/// Amounts by the name of the resource.
pub type Amounts = BTreeMap<String, Quantity>;

/// The requests for the scheduler. They are the sum over containers and sidecars, or the peak during initialization if that is
/// higher, plus the overhead of the pod (KEP-753, KEP-688). Requests of the pod itself replace the sum (KEP-2837).
pub fn pod_requests(spec: &PodSpec) -> Amounts {
    let mut total = pod_total(spec, requests);
    add(&mut total, &overhead(spec));
    total
}

/// The limits as `kubectl describe node` sums them up: like the requests, except that the overhead only raises a limit that is set.
/// A container without a limit adds nothing, so the pod may use more than this.
pub fn pod_limits(spec: &PodSpec) -> Amounts {
    let mut total = pod_total(spec, limits);
    let mut overhead = overhead(spec);
    overhead.retain(|name, _| total.get(name).is_some_and(|limit| !limit.is_zero()));
    add(&mut total, &overhead);
    total
}

fn pod_total(spec: &PodSpec, amounts_of: fn(Option<&ResourceRequirements>) -> Amounts) -> Amounts {
    let mut total = Amounts::new();
    for container in &spec.containers {
        add(&mut total, &amounts_of(container.resources.as_ref()));
    }
    let mut sidecars = Amounts::new();
    let mut highest = Amounts::new();
    for container in spec.init_containers.iter().flatten() {
        let mut step = amounts_of(container.resources.as_ref());
        if is_sidecar(container) {
            add(&mut total, &step);
            add(&mut sidecars, &step);
            for (name, amount) in step.iter_mut() {
                *amount = sidecars[name];
            }
        } else {
            for (name, amount) in step.iter_mut() {
                *amount = sidecars.get(name).map_or(*amount, |more| *amount + *more);
            }
        }
        // If this container does not request a resource, `highest` already has the requests of the sidecars before it.
        raise(&mut highest, &step);
    }
    raise(&mut total, &highest);
    for (name, amount) in amounts_of(spec.resources.as_ref()) {
        total.insert(name, amount);
    }
    total
}

/// Whether an init container keeps running next to the main containers.
pub fn is_sidecar(container: &Container) -> bool {
    container.restart_policy.as_deref() == Some("Always")
}

fn requests(resources: Option<&ResourceRequirements>) -> Amounts {
    resources.and_then(|resources| resources.requests.as_ref()).map(parse_all).unwrap_or_default()
}

fn limits(resources: Option<&ResourceRequirements>) -> Amounts {
    resources.and_then(|resources| resources.limits.as_ref()).map(parse_all).unwrap_or_default()
}

fn overhead(spec: &PodSpec) -> Amounts {
    spec.overhead.as_ref().map(parse_all).unwrap_or_default()
}

/// Quantities are validated before an object is stored, so invalid ones are ignored here.
fn parse_all(texts: &BTreeMap<String, QuantityText>) -> Amounts {
    texts.iter().filter_map(|(name, text)| Some((name.clone(), Quantity::parse(&text.0).ok()?))).collect()
}

fn add(total: &mut Amounts, more: &Amounts) {
    for (name, amount) in more {
        total.entry(name.clone()).and_modify(|sum| *sum = *sum + *amount).or_insert(*amount);
    }
}

fn raise(total: &mut Amounts, floor: &Amounts) {
    for (name, amount) in floor {
        total.entry(name.clone()).and_modify(|sum| *sum = (*sum).max(*amount)).or_insert(*amount);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shown(amounts: &Amounts) -> String {
        amounts.iter().map(|(name, amount)| format!("{name}={amount}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_overhead_raises_only_the_limits_that_are_set() {
        let sidecar = json!({ "name": "s", "restartPolicy": "Always", "resources": { "limits": { "cpu": "500m" } } });
        let spec = json!({
            "containers": [{ "name": "c", "resources": { "requests": { "memory": "1Gi" }, "limits": { "cpu": "1" } } }],
            "initContainers": [sidecar],
            "overhead": { "cpu": "250m", "memory": "64Mi" },
        });
        assert_eq!(shown(&pod_limits(&serde_json::from_value(spec).unwrap())), "cpu=1750m");
    }

    #[test]
    fn requests_of_a_pod() {
        let asks = |cpu: &str| json!({ "name": "c", "resources": { "requests": { "cpu": cpu } } });
        let with_memory = json!({ "name": "b", "resources": { "requests": { "cpu": "1", "memory": "1Gi" } } });
        let sidecar = json!({ "name": "s", "restartPolicy": "Always", "resources": { "requests": { "cpu": "500m" } } });
        let cases = [
            (json!({ "containers": [asks("100m"), with_memory] }), "cpu=1100m memory=1Gi"),
            (json!({ "containers": [asks("100m")], "initContainers": [asks("2")] }), "cpu=2"),
            (
                json!({ "containers": [asks("1")], "initContainers": [sidecar, asks("2")], "overhead": { "cpu": "250m" } }),
                "cpu=2750m",
            ),
            (json!({ "containers": [asks("1")], "resources": { "requests": { "cpu": "3" } } }), "cpu=3"),
        ];
        for (spec, expected) in cases {
            assert_eq!(shown(&pod_requests(&serde_json::from_value(spec.clone()).unwrap())), expected, "{spec}");
        }
    }
}
