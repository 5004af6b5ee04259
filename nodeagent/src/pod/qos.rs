//! The quality-of-service class of a pod (`pkg/apis/core/v1/helper/qos`). It is Guaranteed if every container has equal requests
//! and limits for CPU and memory, BestEffort if no container has any, and Burstable otherwise.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, Pod};

use super::model::to_nanos;
use crate::pod::model::{Role, all_containers};

/// The best class is the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QosClass {
    Guaranteed,
    Burstable,
    BestEffort,
}

impl QosClass {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Guaranteed => "Guaranteed",
            Self::Burstable => "Burstable",
            Self::BestEffort => "BestEffort",
        }
    }

    /// The directory of the class in the agent's cgroup root. Guaranteed pods are directly in the root.
    pub fn cgroup_parent(self) -> Option<&'static str> {
        match self {
            Self::Guaranteed => None,
            Self::Burstable => Some("burstable"),
            Self::BestEffort => Some("besteffort"),
        }
    }
}

/// The class in the pod's status. Computed if the status has none.
pub fn qos_class(pod: &Pod) -> QosClass {
    match pod.status.as_ref().and_then(|status| status.qos_class.as_deref()) {
        Some("Guaranteed") => QosClass::Guaranteed,
        Some("Burstable") => QosClass::Burstable,
        Some("BestEffort") => QosClass::BestEffort,
        _ => compute(pod),
    }
}

fn compute(pod: &Pod) -> QosClass {
    let all_declared = all_containers(pod);
    let containers: Vec<&Container> =
        all_declared.iter().filter(|declared| declared.role != Role::Ephemeral).map(|declared| &*declared.container).collect();
    let nothing = containers.iter().all(|container| {
        qos_amounts(container, ResourceList::Requests).is_empty() && qos_amounts(container, ResourceList::Limits).is_empty()
    });
    if nothing {
        return QosClass::BestEffort;
    }
    let guaranteed = containers.iter().all(|container| {
        let limits = qos_amounts(container, ResourceList::Limits);
        let requests = qos_amounts(container, ResourceList::Requests);
        limits.len() == 2 && requests.iter().all(|(name, amount)| limits.get(name) == Some(amount))
    });
    if guaranteed { QosClass::Guaranteed } else { QosClass::Burstable }
}

/// The CPU and memory amounts that are greater than zero. No other resource affects the QoS class.
fn qos_amounts(container: &Container, list: ResourceList) -> BTreeMap<String, i128> {
    let resources = container.resources.as_ref();
    let quantities = match list {
        ResourceList::Requests => resources.and_then(|resources| resources.requests.as_ref()),
        ResourceList::Limits => resources.and_then(|resources| resources.limits.as_ref()),
    };
    let mut amounts = BTreeMap::new();
    for (name, quantity) in quantities.into_iter().flatten() {
        if let Some(amount) = to_nanos(&quantity.0)
            && amount > 0
            && matches!(name.as_str(), "cpu" | "memory")
        {
            amounts.insert(name.clone(), amount);
        }
    }
    amounts
}

#[derive(Clone, Copy)]
enum ResourceList {
    Requests,
    Limits,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_class_depends_on_requests_and_limits() {
        let both = json!({ "cpu": "1", "memory": "1Gi" });
        let cases = [
            (json!([{}]), QosClass::BestEffort),
            (json!([{ "requests": { "cpu": "0" } }]), QosClass::BestEffort),
            (json!([{ "requests": { "cpu": "100m" } }]), QosClass::Burstable),
            (json!([{ "limits": both, "requests": both }]), QosClass::Guaranteed),
            (json!([{ "limits": both, "requests": { "cpu": "1000m", "memory": "1024Mi" } }]), QosClass::Guaranteed),
            (json!([{ "limits": both }]), QosClass::Guaranteed),
            (json!([{ "limits": both }, {}]), QosClass::Burstable),
            (json!([{ "limits": { "cpu": "1" } }]), QosClass::Burstable),
            (json!([{ "limits": { "nvidia.com/gpu": "1" } }]), QosClass::BestEffort),
        ];
        for (resources, expected) in cases {
            let containers: Vec<_> =
                resources.as_array().unwrap().iter().map(|r| json!({ "name": "c", "resources": r })).collect();
            let pod: Pod = serde_json::from_value(json!({ "spec": { "containers": containers } })).unwrap();
            assert_eq!(qos_class(&pod), expected, "{resources}");
        }
    }
}
