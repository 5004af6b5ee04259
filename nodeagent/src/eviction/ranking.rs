//! Chooses the pod to evict, and says why. No I/O.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::Pod;
use trireme_primitives::quantity::{Format, Quantity};

use super::monitor::Shortage;
use crate::{
    capacity::{eviction_thresholds::Signal, machine::Machine},
    pod::{model, model::to_units, resources},
};

/// A pod and its use of the resource that is short.
pub struct Candidate {
    pub pod: Arc<Pod>,
    pub used: u64,
    /// The use of its containers, by name. Only for resources that containers can request.
    pub containers: BTreeMap<String, u64>,
}

/// Pods above their requests go first. Then pods with a lower priority, then pods that are further above their requests.
pub fn choose(mut candidates: Vec<Candidate>, shortage: Shortage, machine: Machine) -> Option<Candidate> {
    // On a shared machine other programs are the likely cause. So a pod only goes if that alone ends the shortage.
    let least = if machine == Machine::Shared { shortage.threshold } else { 1 };
    candidates.retain(|candidate| candidate.used >= least && !model::is_critical(&candidate.pod));
    candidates.into_iter().max_by_key(|Candidate { pod, used, .. }| {
        let excess = i128::from(*used) - i128::from(resources::pod_request(pod, shortage.signal.resource()));
        (excess > 0, Reverse(model::priority(pod)), excess)
    })
}

/// The message of the pod's status.
pub fn message(candidate: &Candidate, shortage: Shortage) -> String {
    let resource = shortage.signal.resource();
    let format = match shortage.signal {
        Signal::MemoryAvailable | Signal::NodefsAvailable | Signal::ImagefsAvailable => Format::BinarySi,
        Signal::NodefsInodesFree | Signal::ImagefsInodesFree | Signal::PidAvailable => Format::DecimalSi,
    };
    let quantity = |amount: u64| Quantity::from_units(amount.try_into().unwrap_or(i64::MAX), format);
    let threshold = quantity(shortage.threshold);
    let available = quantity(shortage.available);
    let mut text = format!("The node was low on resource: {resource}. Threshold quantity: {threshold}, available: {available}. ");
    for declared in model::all_containers(&candidate.pod) {
        let name = declared.name();
        let request = resources::request(&declared.container, resource).unwrap_or("0");
        let used = quantity(candidate.containers.get(name).copied().unwrap_or(0));
        if Some(used.value()) > to_units(request) {
            text += &format!("Container {name} was using {used}, request is {request}, has larger consumption of {resource}. ");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::monitor::Urgency, *};

    /// The name, priority, memory request and use.
    type Row = (&'static str, i32, u64, u64);

    fn candidate(&(name, priority, request, used): &Row) -> Candidate {
        let container = json!({ "name": "c", "resources": { "requests": { "memory": request.to_string() } } });
        let pod = json!({ "metadata": { "name": name }, "spec": { "priority": priority, "containers": [container] } });
        Candidate { pod: Arc::new(serde_json::from_value(pod).unwrap()), used, containers: [("c".to_owned(), used)].into() }
    }

    fn shortage(signal: Signal) -> Shortage {
        Shortage { signal, urgency: Urgency::Hard, threshold: 1024, available: 7 }
    }

    #[test]
    fn pods_go_in_the_kubelets_order() {
        let pods: [Row; 6] = [
            ("critical", 2_000_000_000, 0, 9000),
            ("within", -5, 900, 800),
            ("important", 10, 0, 2048),
            ("above", 0, 600, 700),
            ("far-above", 0, 0, 300),
            ("waiting", -9, 0, 0),
        ];
        for (signal, machine, expected) in [
            (Signal::MemoryAvailable, Machine::Own, "far-above above important within"),
            (Signal::PidAvailable, Machine::Own, "within above far-above important"),
            (Signal::NodefsAvailable, Machine::Shared, "important"),
        ] {
            let mut left = pods.to_vec();
            let mut order = Vec::new();
            while let Some(chosen) = choose(left.iter().map(candidate).collect(), shortage(signal), machine) {
                let name = model::identity(&chosen.pod).name;
                left.retain(|row| row.0 != name);
                order.push(name);
            }
            assert_eq!(order.join(" "), expected);
        }
        assert_eq!(
            message(&candidate(&pods[2]), shortage(Signal::MemoryAvailable)),
            "The node was low on resource: memory. Threshold quantity: 1Ki, available: 7. \
             Container c was using 2Ki, request is 0, has larger consumption of memory. "
        );
    }
}
