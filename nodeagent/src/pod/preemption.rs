//! Chooses the pods that must make room for a critical pod. No I/O.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Pod;

use crate::pod::{
    admission::{PodRequests, Shortage},
    model::priority,
    qos::qos_class,
    tracked::PodFailure,
};

/// Starts with all pods of a lower priority, and spares each one that is not needed: pods of the best QoS class first, and within
/// a class the smallest first, so that few pods end.
///
/// # Errors
/// The refusal of the critical pod, if all of them do not free enough.
pub fn victims(
    pod: &Pod,
    shortages: &[Shortage],
    mut running: Vec<(&Arc<Pod>, &PodRequests)>,
) -> Result<Vec<Arc<Pod>>, PodFailure> {
    running.retain(|(other, _)| priority(other) < priority(pod));
    let mut surpluses = Vec::new();
    for shortage in shortages {
        let freed = running.iter().map(|(_, requests)| requests.amount_of(&shortage.resource)).fold(0, i64::saturating_add);
        if freed < shortage.missing() {
            let message = format!(
                "Unexpected error while attempting to recover from admission failure: preemption: error finding a set of pods to \
                 preempt: no set of running pods found to reclaim resources: [(res: {}, q: {}), ]",
                shortage.resource,
                shortage.missing() - freed
            );
            return Err(PodFailure::new("UnexpectedAdmissionError", message));
        }
        surpluses.push(freed - shortage.missing());
    }
    running.sort_by_cached_key(|(other, requests)| {
        (qos_class(other), freed_amounts(shortages, requests), std::cmp::Reverse(priority(other)))
    });
    running.retain(|(_, requests)| {
        let if_spared: Vec<i64> =
            surpluses.iter().zip(freed_amounts(shortages, requests)).map(|(surplus, freed)| surplus - freed).collect();
        let is_needed = if_spared.iter().any(|surplus| *surplus < 0);
        if !is_needed {
            surpluses = if_spared;
        }
        is_needed
    });
    Ok(running.into_iter().map(|(victim, _)| Arc::clone(victim)).collect())
}

/// How much of each short resource becomes free when a pod with these requests stops.
fn freed_amounts(shortages: &[Shortage], requests: &PodRequests) -> Vec<i64> {
    shortages.iter().map(|shortage| requests.amount_of(&shortage.resource)).collect::<Vec<_>>()
}
