//! What a claim becomes when pods begin or cease to use it. No I/O.

use std::collections::HashSet;

use k8s_openapi::api::resource::v1::{ResourceClaim, ResourceClaimConsumerReference};
use kube::ResourceExt;
use trireme_controlloop::meta::{is_deleting, name, uid};
use trireme_placement::{
    pod_summary::PodSummary,
    resource_claims::{DELETE_PROTECTION, consumers, is_reserved_for},
};

use crate::{common::pod_status::is_finished, node_lifecycle::node_of};

/// Whether the pod will never use a device again. A terminating pod on a node still does.
pub fn is_done(pod: &PodSummary) -> bool {
    is_finished(pod) || is_deleting(&pod.metadata) && node_of(pod).is_none()
}

pub fn is_pod(consumer: &ResourceClaimConsumerReference) -> bool {
    consumer.api_group.as_deref().unwrap_or_default().is_empty() && consumer.resource == "pods"
}

fn is_allocated(claim: &ResourceClaim) -> bool {
    claim.status.as_ref().is_some_and(|status| status.allocation.is_some())
}

/// The finalizer marks an allocation of the scheduler. Any other one belongs to its author.
fn is_protected(claim: &ResourceClaim) -> bool {
    claim.finalizers().iter().any(|finalizer| finalizer == DELETE_PROTECTION)
}

/// The claim with a reservation for the pod, if it lacks one and can get it.
pub fn reserved(claim: &ResourceClaim, pod: &PodSummary) -> Option<ResourceClaim> {
    if !is_allocated(claim) || is_deleting(&claim.metadata) || is_reserved_for(claim, uid(&pod.metadata)) {
        return None;
    }
    let consumer = ResourceClaimConsumerReference {
        api_group: None,
        resource: "pods".to_owned(),
        name: name(&pod.metadata).to_owned(),
        uid: uid(&pod.metadata).to_owned(),
    };
    let mut claim = claim.clone();
    claim.status.get_or_insert_default().reserved_for.get_or_insert_default().push(consumer);
    Some(claim)
}

/// The claim without the consumers with these uids, and without its devices if it has lost the last one or is deleted. `None` if
/// nothing changes.
pub fn released(claim: &ResourceClaim, done: &HashSet<&str>) -> Option<ResourceClaim> {
    let remaining: Vec<_> = consumers(claim).iter().filter(|consumer| !done.contains(consumer.uid.as_str())).cloned().collect();
    let is_abandoned = remaining.is_empty() && is_deleting(&claim.metadata) && is_protected(claim) && is_allocated(claim);
    if remaining.len() == consumers(claim).len() && !is_abandoned {
        return None;
    }
    let mut released = claim.clone();
    let status = released.status.get_or_insert_default();
    status.reserved_for = Some(remaining).filter(|remaining| !remaining.is_empty());
    if status.reserved_for.is_none() && is_protected(claim) {
        status.allocation = None;
        status.devices = None;
    }
    Some(released)
}

/// The claim without its finalizer, if that protects nothing.
pub fn unprotected(claim: &ResourceClaim) -> Option<ResourceClaim> {
    (is_protected(claim) && !is_allocated(claim)).then(|| {
        let mut claim = claim.clone();
        claim.finalizers_mut().retain(|finalizer| finalizer != DELETE_PROTECTION);
        claim
    })
}
