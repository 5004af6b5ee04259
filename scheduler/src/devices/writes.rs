//! The changes of ResourceClaims that the scheduler asks for, and what each makes of a claim's current state.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::{
    api::{
        core::v1::ContainerExtendedResourceRequest,
        resource::v1::{AllocationResult, ResourceClaim, ResourceClaimConsumerReference},
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use kube::ResourceExt;
use trireme_controlloop::{ObjectKey, meta::is_deleting};
use trireme_placement::resource_claims::{DELETE_PROTECTION, MAX_CONSUMERS, consumers, is_reserved_for};

use super::{
    claims::{allocation, extended_owner, is_same_allocation},
    error::ResourceClaimError,
};
use crate::pod::PodInfo;

/// The next request for a claim. It must fail if the claim has changed since.
#[derive(Debug)]
pub enum ClaimRequest {
    Update(ResourceClaim),
    UpdateStatus(ResourceClaim),
    Delete(ResourceClaim),
    Done,
}

/// Reserves a claim for a pod, and allocates it first if necessary.
#[derive(Clone, Debug)]
pub struct ClaimWrite {
    /// As the scheduler knows it. The claim for extended resources has no uid, and must be created.
    pub claim: Arc<ResourceClaim>,
    pub allocation: Arc<AllocationResult>,
    /// Whether the scheduler holds the devices for this write. Without that, it must not write the allocation.
    pub may_allocate: bool,
    /// Only for the claim for extended resources: which container gets which request.
    pub mappings: Vec<ContainerExtendedResourceRequest>,
}

impl ClaimWrite {
    pub fn key(&self) -> ObjectKey {
        ObjectKey::of(&*self.claim)
    }

    /// # Errors
    /// When the claim has changed so that it does not fit the scheduler's decision.
    pub fn next_request(
        &self,
        current: &ResourceClaim,
        pod: &PodInfo,
        now: Timestamp,
    ) -> Result<ClaimRequest, ResourceClaimError> {
        let key = self.key();
        let is_allocated = match allocation(current) {
            Some(found) if is_same_allocation(found, &self.allocation) => true,
            Some(_) => return Err(ResourceClaimError::AllocatedElsewhere(key)),
            None if self.may_allocate => false,
            None => return Err(ResourceClaimError::DeallocatedElsewhere(key)),
        };
        if is_allocated && is_reserved_for(current, &pod.uid) {
            return Ok(ClaimRequest::Done);
        }
        if is_deleting(&current.metadata) {
            return Err(ResourceClaimError::Deleted(key));
        }
        if consumers(current).len() >= MAX_CONSUMERS {
            return Err(ResourceClaimError::TooManyConsumers(key));
        }
        let mut next = current.clone();
        if !is_allocated && !is_protected(current) {
            next.finalizers_mut().push(DELETE_PROTECTION.to_owned());
            return Ok(ClaimRequest::Update(next));
        }
        let status = next.status.get_or_insert_default();
        if !is_allocated {
            status.allocation = Some(AllocationResult { allocation_timestamp: Some(Time(now)), ..(*self.allocation).clone() });
        }
        status.reserved_for.get_or_insert_default().push(ResourceClaimConsumerReference {
            api_group: None,
            resource: "pods".to_owned(),
            name: pod.name.to_string(),
            uid: pod.uid.to_string(),
        });
        Ok(ClaimRequest::UpdateStatus(next))
    }
}

/// What became of a [`ClaimWrite`], successful or not. None of its requests can take effect any longer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// The last state of the claim that the writer has seen. It has all of the writer's changes.
    Seen { uid: String, version: u64 },
    /// Nothing was written, or the claim is gone.
    Untouched,
}

/// Takes a claim away from a pod that has no node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimRelease {
    pub key: ObjectKey,
    pub cause: ReleaseCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseCause {
    /// The pod was not bound. An allocation that the scheduler has not made stays.
    Undo,
    /// The allocation keeps the pod from all nodes (Kubernetes' PostFilter).
    InTheWay,
    /// The claim was made for the pod's extended resources, and is deleted.
    Extended,
}

impl ClaimRelease {
    /// A claim that other pods use keeps its devices.
    pub fn next_request(&self, current: &ResourceClaim, pod: &PodInfo) -> ClaimRequest {
        let mut next = current.clone();
        let has_others = consumers(current).iter().any(|consumer| consumer.uid != *pod.uid);
        let is_reserved = is_reserved_for(current, &pod.uid);
        let is_extended = self.cause == ReleaseCause::Extended && extended_owner(current) == Some(&*pod.uid);
        let deallocates = match self.cause {
            ReleaseCause::Undo => is_reserved && is_protected(current),
            ReleaseCause::InTheWay => true,
            ReleaseCause::Extended => is_extended,
        };
        if deallocates && !has_others && allocation(current).is_some() {
            next.status = Some(Default::default());
            ClaimRequest::UpdateStatus(next)
        } else if is_reserved {
            let reserved_for = next.status.get_or_insert_default().reserved_for.get_or_insert_default();
            reserved_for.retain(|consumer| consumer.uid != *pod.uid);
            ClaimRequest::UpdateStatus(next)
        } else if is_extended && !has_others && is_protected(current) {
            next.finalizers_mut().retain(|finalizer| finalizer != DELETE_PROTECTION);
            ClaimRequest::Update(next)
        } else if is_extended && !is_deleting(&current.metadata) {
            ClaimRequest::Delete(next)
        } else {
            ClaimRequest::Done
        }
    }
}

fn is_protected(claim: &ResourceClaim) -> bool {
    claim.finalizers().iter().any(|finalizer| finalizer == DELETE_PROTECTION)
}
