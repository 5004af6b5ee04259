//! NodeResourcesFit with its scoring strategies, and NodeResourcesBalancedAllocation.

use std::borrow::Cow;

use super::{node_filters::counts_against, normalize::MAX_NODE_SCORE};
use crate::{
    devices::view::DeviceView,
    node::{NodeSpec, NodeState},
    pod::PodInfo,
    profile::ScoringStrategy,
    rejection::{Plugin, Rejection, RejectionCode},
};

/// Checks that the node has enough free resources. Those reserved for nominated pods of the same or a higher priority are not
/// free. A rejection lists everything that is short.
pub fn check(pod: &PodInfo, node: &NodeState, spec: &NodeSpec, devices: &DeviceView) -> Result<(), Rejection> {
    let reserved: Vec<&PodInfo> = node.nominated.iter().map(AsRef::as_ref).filter(|other| counts_against(other, pod)).collect();
    let mut used = Cow::Borrowed(&node.requested);
    for other in &reserved {
        used.to_mut().add(&other.requests);
    }
    let pods = node.pods.len() + reserved.len();
    let mut reasons = Vec::new();
    let mut code = RejectionCode::Unschedulable;
    if pods as i64 >= spec.max_pods {
        reasons.push(Cow::Borrowed("Too many pods"));
    }
    let mut compare = |name: &str, wanted: i64, allocatable: i64, used: i64| {
        if wanted > 0 && wanted > allocatable - used {
            reasons.push(match name {
                "cpu" => Cow::Borrowed("Insufficient cpu"),
                "memory" => Cow::Borrowed("Insufficient memory"),
                other => Cow::Owned(format!("Insufficient {other}")),
            });
            if wanted > allocatable {
                code = RejectionCode::UnschedulableAndUnresolvable;
            }
        }
    };
    let wanted = &pod.requests;
    let all = &spec.allocatable;
    compare("cpu", wanted.cpu_milli, all.cpu_milli, used.cpu_milli);
    compare("memory", wanted.memory_bytes, all.memory_bytes, used.memory_bytes);
    compare("ephemeral-storage", wanted.ephemeral_bytes, all.ephemeral_bytes, used.ephemeral_bytes);
    for (name, amount) in wanted.extended.iter().filter(|(name, _)| !pod.profile.ignores_resource(name)) {
        // DynamicResources decides about a resource that has a class, on nodes without a device plug-in for it.
        let allocatable = all.get(name);
        if allocatable > 0 || devices.class_of_resource(name).is_none() || !pod.profile.runs(Plugin::DynamicResources) {
            compare(name, *amount, allocatable, used.get(name));
        }
    }
    if reasons.is_empty() { Ok(()) } else { Err(Rejection { plugin: Plugin::NodeResourcesFit, code, reasons }) }
}

/// The allocatable amount of a resource, if it counts in scores. An extended one counts only for pods that request it.
fn scored_amount(name: &str, pod: &PodInfo, spec: &NodeSpec) -> Option<i64> {
    let counts = matches!(name, "cpu" | "memory" | "ephemeral-storage") || pod.requests.get(name) > 0;
    Some(spec.allocatable.get(name)).filter(|allocatable| counts && *allocatable > 0)
}

/// The weighted mean of what the profile's strategy makes of each resource's use with the pod.
pub fn allocation(pod: &PodInfo, node: &NodeState, spec: &NodeSpec) -> i64 {
    let mut sum = 0;
    let mut weights = 0;
    for (name, weight) in &pod.profile.scored_resources {
        let Some(allocatable) = scored_amount(name, pod, spec) else { continue };
        let used = match name.as_str() {
            "cpu" => node.scored_cpu_milli + pod.scored_cpu_milli,
            "memory" => node.scored_memory_bytes + pod.scored_memory_bytes,
            other => node.requested.get(other) + pod.requests.get(other),
        };
        let score = match &pod.profile.strategy {
            ScoringStrategy::LeastAllocated => share(allocatable - used, allocatable),
            ScoringStrategy::MostAllocated => share(used.min(allocatable), allocatable),
            ScoringStrategy::RequestedToCapacityRatio(shape) => match on_line(shape, share(used.min(allocatable), allocatable)) {
                // As in Kubernetes, such a resource does not lower the mean.
                0 => continue,
                score => score,
            },
        };
        sum += weight * score;
        weights += weight;
    }
    sum.checked_div(weights).unwrap_or(0)
}

/// The score at `percent` on the line through the points. Before the first and after the last it is level.
fn on_line(points: &[(i64, i64)], percent: i64) -> i64 {
    let (before, after) = points.split_at(points.partition_point(|(at, _)| *at < percent));
    match (before.last(), after.first()) {
        (Some((from, low)), Some((to, high))) => low + (high - low) * (percent - from) / (to - from),
        (last, first) => last.or(first).map_or(0, |(_, score)| *score),
    }
}

/// `part` of `whole` as a score. Negative parts count as zero.
fn share(part: i64, whole: i64) -> i64 {
    // i128, because amounts go up to 2^53 each and `part` is a sum over all pods of a node.
    (i128::from(part.max(0)) * i128::from(MAX_NODE_SCORE) / i128::from(whole)) as i64
}

/// Prefers nodes where the used shares of the profile's resources will be similar. For a pod that requests none of them, all
/// nodes score zero.
pub fn balanced_allocation(pod: &PodInfo, node: &NodeState, spec: &NodeSpec) -> i64 {
    let names = pod.profile.balanced_resources.iter();
    if names.clone().all(|name| pod.requests.get(name) == 0) {
        return 0;
    }
    let used = |name: &str| (node.requested.get(name) + pod.requests.get(name)) as f64;
    let shares: Vec<f64> =
        names.filter_map(|name| Some((used(name) / scored_amount(name, pod, spec)? as f64).min(1.0))).collect();
    let deviation = match shares[..] {
        [] | [_] => 0.0,
        [one, other] => (one - other).abs() / 2.0,
        _ => {
            let mean = shares.iter().sum::<f64>() / shares.len() as f64;
            (shares.iter().map(|share| (share - mean).powi(2)).sum::<f64>() / shares.len() as f64).sqrt()
        }
    };
    ((1.0 - deviation) * MAX_NODE_SCORE as f64) as i64
}
