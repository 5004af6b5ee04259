//! Converts requests and limits to the settings of cgroups (`pkg/kubelet/kuberuntime/kuberuntime_container_linux.go`).

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{Container, Pod},
    apimachinery::pkg::api::resource::Quantity as QuantityText,
};
use trireme_containers::runtime::{ContainerResources, PodResources};
use trireme_primitives::{
    pod_resources::{is_sidecar, pod_requests},
    quantity::{Format, Quantity},
};

use super::model::{to_millis, to_units};
use crate::{
    capacity::allocatable::Capacity,
    pod::{
        model,
        model::{Role, init_containers, regular_containers},
        qos::{QosClass, qos_class},
    },
};

/// The CFS period: 100 ms.
const CPU_PERIOD_US: u64 = 100_000;
const MIN_CPU_QUOTA_US: i64 = 1000;
const MIN_CPU_SHARES: u64 = 2;
const MAX_CPU_SHARES: u64 = 262_144;

/// A container's limit of a resource, as in its spec.
pub fn limit<'a>(container: &'a Container, resource: &str) -> Option<&'a str> {
    container.resources.as_ref()?.limits.as_ref()?.get(resource).map(|quantity| quantity.0.as_str())
}

/// A container's request of a resource. The default is the limit.
pub fn request<'a>(container: &'a Container, resource: &str) -> Option<&'a str> {
    let requests = container.resources.as_ref()?.requests.as_ref();
    requests
        .and_then(|requests| requests.get(resource))
        .map(|quantity| quantity.0.as_str())
        .or_else(|| limit(container, resource))
}

/// Amounts by the name of the resource. CPU is in thousandths, all others are in whole units.
pub type Amounts = BTreeMap<String, i64>;

/// A quantity in the unit of [`Amounts`].
pub fn amount(resource: &str, quantity: Quantity) -> i64 {
    if resource == "cpu" { quantity.millis() } else { quantity.value() }
}

/// The amount of a resource in a list of requests or limits, if it is more than zero.
pub fn amount_in(list: Option<&BTreeMap<String, QuantityText>>, resource: &str) -> Option<i64> {
    Some(amount(resource, list?.get(resource)?.0.parse().ok()?)).filter(|amount| *amount > 0)
}

/// What a pod requests of a resource, as the scheduler counts it.
pub fn pod_request(pod: &Pod, resource: &str) -> i64 {
    pod_requests(&model::spec(pod)).get(resource).map_or(0, |quantity| amount(resource, *quantity))
}

/// A limit that the pod has as a whole (KEP-2837).
fn pod_level_limit(pod: &Pod, resource: &str) -> Option<i64> {
    amount_in(pod.spec.as_ref()?.resources.as_ref()?.limits.as_ref(), resource)
}

fn own_limit(container: &Container, resource: &str) -> Option<i64> {
    amount_in(container.resources.as_ref()?.limits.as_ref(), resource)
}

/// The name of the resource for huge pages of one size, such as `hugepages-2Mi`.
pub fn huge_pages_resource(size_bytes: u64) -> String {
    format!("hugepages-{}", Quantity::from_units(size_bytes.cast_signed(), Format::BinarySi))
}

/// The cgroup settings of a container on a node with this much memory, and these huge pages by their size.
pub fn container_resources(
    pod: &Pod,
    container: &Container,
    memory_capacity_bytes: u64,
    huge_pages: &BTreeMap<u64, u64>,
) -> ContainerResources {
    let huge_page_limit =
        |size: &u64| (*size, effective_limit(pod, container, &huge_pages_resource(*size)).map_or(0, i64::unsigned_abs));
    ContainerResources {
        cpu_shares: Some(shares(request(container, "cpu").and_then(to_millis).unwrap_or(0))),
        cpu_quota_us: effective_limit(pod, container, "cpu").map(quota),
        cpu_period_us: effective_limit(pod, container, "cpu").map(|_| CPU_PERIOD_US),
        memory_limit_bytes: effective_limit(pod, container, "memory"),
        pids_limit: None,
        huge_pages: huge_pages.keys().map(huge_page_limit).collect(),
        oom_score_adj: oom_score(pod, container, memory_capacity_bytes),
    }
}

fn effective_limit(pod: &Pod, container: &Container, resource: &str) -> Option<i64> {
    own_limit(container, resource).or_else(|| pod_level_limit(pod, resource))
}

/// The cgroup settings of a whole pod (`pkg/kubelet/cm/helpers_linux.go: ResourceConfigForPod`): its own requests and limits, or
/// else the sums of its containers'. It has no limit if one container has none.
pub fn pod_resources(pod: &Pod) -> PodResources {
    let cpu = |container: &Container| Some(request(container, "cpu").and_then(to_millis).unwrap_or(0));
    PodResources {
        cpu_shares: Some(shares(peak_sum(pod, cpu).unwrap_or(0).max(pod_request(pod, "cpu")))),
        cpu_quota_us: limit_with_overhead(pod, "cpu").map(quota),
        memory_limit_bytes: limit_with_overhead(pod, "memory"),
    }
}

fn limit_with_overhead(pod: &Pod, resource: &str) -> Option<i64> {
    let limit = pod_level_limit(pod, resource).or_else(|| peak_sum(pod, |container| own_limit(container, resource)))?;
    Some(limit.saturating_add(overhead(pod, resource)))
}

fn overhead(pod: &Pod, resource: &str) -> i64 {
    amount_in(model::spec(pod).overhead.as_ref(), resource).unwrap_or(0)
}

/// The cgroup settings of all pods together. They may use more CPU as long as nothing else needs it.
pub fn all_pods_resources(limit: Capacity) -> PodResources {
    PodResources {
        cpu_shares: i64::try_from(limit.cpu_millis).ok().map(shares),
        cpu_quota_us: None,
        memory_limit_bytes: i64::try_from(limit.memory_bytes).ok(),
    }
}

/// The largest sum over the containers that run at the same time. An init container runs together with the sidecars before it,
/// and the regular containers with all sidecars. `None` if a container has no value.
pub fn peak_sum(pod: &Pod, value: impl Fn(&Container) -> Option<i64>) -> Option<i64> {
    let mut sidecars = 0_i64;
    let mut peak = 0_i64;
    for declared in init_containers(pod) {
        let own = value(&declared.container)?;
        peak = peak.max(sidecars.saturating_add(own));
        if declared.role == Role::Sidecar {
            sidecars = sidecars.saturating_add(own);
        }
    }
    let mut regular = sidecars;
    for declared in regular_containers(pod) {
        regular = regular.saturating_add(value(&declared.container)?);
    }
    Some(peak.max(regular))
}

fn shares(millis: i64) -> u64 {
    (u64::try_from(millis).unwrap_or(0).saturating_mul(1024) / 1000).clamp(MIN_CPU_SHARES, MAX_CPU_SHARES)
}

fn quota(millis: i64) -> i64 {
    millis.saturating_mul(CPU_PERIOD_US.cast_signed() / 1000).max(MIN_CPU_QUOTA_US)
}

/// The score of `pkg/kubelet/qos/policy.go`. A burstable container that requests less memory is killed sooner, but a sidecar not
/// before the containers that it serves.
fn oom_score(pod: &Pod, container: &Container, memory_capacity_bytes: u64) -> i32 {
    if model::is_critical(pod) {
        return -997;
    }
    let mut memory_request = requested_memory(container).max(0);
    if is_sidecar(container) {
        // A sidecar must not be killed before the regular containers that it serves.
        let smallest_regular = model::spec(pod).containers.iter().map(requested_memory).min();
        memory_request = memory_request.max(smallest_regular.unwrap_or(0));
    }
    match qos_class(pod) {
        QosClass::Guaranteed => -997,
        QosClass::BestEffort => 1000,
        QosClass::Burstable => {
            let capacity = i128::from(memory_capacity_bytes.max(1));
            let score = 1000 - 1000 * i128::from(memory_request) / capacity;
            i32::try_from(score.clamp(3, 999)).unwrap_or(999)
        }
    }
}

fn requested_memory(container: &Container) -> i64 {
    request(container, "memory").and_then(to_units).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pods_settings_are_the_sums_of_its_containers() {
        let limits = |cpu: &str, memory: &str| json!({ "limits": { "cpu": cpu, "memory": memory } });
        let case = |init: serde_json::Value, regular: serde_json::Value| {
            let pod = serde_json::from_value(json!({ "spec": { "initContainers": init, "containers": regular } })).unwrap();
            let found = pod_resources(&pod);
            (found.cpu_shares, found.cpu_quota_us, found.memory_limit_bytes)
        };
        let two = json!([{ "name": "a", "resources": limits("1", "64") }, { "name": "b", "resources": limits("500m", "32") }]);
        assert_eq!(case(json!([]), two.clone()), (Some(1536), Some(150_000), Some(96)));
        let init = json!([{ "name": "s", "restartPolicy": "Always", "resources": limits("1", "10") },
            { "name": "i", "resources": limits("2", "20") }]);
        assert_eq!(case(init, two), (Some(3072), Some(300_000), Some(106)));
        let one = json!([{ "name": "a", "resources": limits("1", "64") }, { "name": "b" }]);
        assert_eq!(case(json!([]), one), (Some(1024), None, None), "the pod has a limit only if each container has one");
        assert_eq!(case(json!([]), json!([{ "name": "a" }])), (Some(2), None, None));
    }

    #[test]
    fn requests_and_limits_are_converted_to_cgroup_settings() {
        let gibibyte = 1 << 30;
        let case = |resources: serde_json::Value| {
            let pod: Pod =
                serde_json::from_value(json!({ "spec": { "containers": [{ "name": "c", "resources": resources }] } })).unwrap();
            let resources = container_resources(&pod, &pod.spec.as_ref().unwrap().containers[0], 4 * gibibyte, &BTreeMap::new());
            (resources.cpu_shares, resources.cpu_quota_us, resources.memory_limit_bytes, resources.oom_score_adj)
        };
        assert_eq!(case(json!({})), (Some(2), None, None, 1000));
        assert_eq!(
            case(json!({ "requests": { "cpu": "250m", "memory": "1Gi" }, "limits": { "cpu": "500m" } })),
            (Some(256), Some(50_000), None, 750)
        );
        assert_eq!(
            case(json!({ "limits": { "cpu": "1", "memory": "64Mi" } })),
            (Some(1024), Some(100_000), Some(67_108_864), -997)
        );
        assert_eq!(case(json!({ "limits": { "cpu": "1m" } })).1, Some(1000));
        assert_eq!(case(json!({ "requests": { "memory": "1" } })).3, 999);
    }

    #[test]
    fn the_limits_of_a_whole_pod_also_hold_for_containers_without_their_own() {
        let resources = json!({ "requests": { "cpu": "1" }, "limits": { "memory": "100" } });
        let spec = json!({ "resources": resources, "overhead": { "memory": "5" }, "containers": [{ "name": "a" }] });
        let pod: Pod = serde_json::from_value(json!({ "spec": spec })).unwrap();
        assert_eq!(
            pod_resources(&pod),
            PodResources { cpu_shares: Some(1024), cpu_quota_us: None, memory_limit_bytes: Some(105) }
        );
        assert_eq!(
            container_resources(&pod, &model::spec(&pod).containers[0], 1, &BTreeMap::new()).memory_limit_bytes,
            Some(100)
        );
    }

    #[test]
    fn a_container_gets_only_the_huge_pages_that_it_asks_for() {
        let container = json!({ "name": "c", "resources": { "limits": { "hugepages-2Mi": "4Mi" } } });
        let pod: Pod = serde_json::from_value(json!({ "spec": { "containers": [container] } })).unwrap();
        let machine = BTreeMap::from([(2 << 20, 8 << 20), (1 << 30, 1 << 30)]);
        let found = container_resources(&pod, &model::spec(&pod).containers[0], 1, &machine);
        assert_eq!(found.huge_pages, BTreeMap::from([(2 << 20, 4 << 20), (1 << 30, 0)]));
    }
}
