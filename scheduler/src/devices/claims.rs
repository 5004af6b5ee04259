//! What a ResourceClaim's fields mean.

use k8s_openapi::api::resource::v1::{AllocationResult, DeviceRequestAllocationResult, ResourceClaim};
use trireme_controlloop::meta::{annotation, controller_of, name};
use trireme_placement::resource_claims::EXTENDED_RESOURCE_CLAIM;

use super::error::ResourceClaimError;

pub fn allocation(claim: &ResourceClaim) -> Option<&AllocationResult> {
    claim.status.as_ref()?.allocation.as_ref()
}

pub fn results(allocation: &AllocationResult) -> &[DeviceRequestAllocationResult] {
    allocation.devices.as_ref().and_then(|devices| devices.results.as_deref()).unwrap_or_default()
}

/// Whether both give the same devices on the same nodes, whatever the API server has added to one of them.
pub fn is_same_allocation(left: &AllocationResult, right: &AllocationResult) -> bool {
    fn identity(result: &DeviceRequestAllocationResult) -> impl PartialEq {
        (&result.request, &result.driver, &result.pool, &result.device, &result.share_id)
    }
    left.node_selector == right.node_selector && results(left).iter().map(identity).eq(results(right).iter().map(identity))
}

/// The uid of the pod for whose extended resources the scheduler has made the claim.
pub fn extended_owner(claim: &ResourceClaim) -> Option<&str> {
    annotation(&claim.metadata, EXTENDED_RESOURCE_CLAIM).filter(|value| *value == "true")?;
    Some(&controller_of(&claim.metadata)?.uid)
}

pub fn has_binding_conditions(allocation: &AllocationResult) -> bool {
    results(allocation).iter().any(|result| result.binding_conditions.as_ref().is_some_and(|names| !names.is_empty()))
}

/// Whether the drivers have reported all binding conditions of the claim's devices as true (KEP-5007).
///
/// # Errors
/// When a driver has reported a failure.
pub fn is_ready_for_binding(claim: &ResourceClaim) -> Result<bool, ResourceClaimError> {
    let statuses = claim.status.as_ref().and_then(|status| status.devices.as_deref()).unwrap_or_default();
    let mut is_ready = true;
    for result in allocation(claim).map(results).unwrap_or_default() {
        let of_device = statuses.iter().filter(|status| {
            (&status.driver, &status.pool, &status.device) == (&result.driver, &result.pool, &result.device)
                && (status.share_id.is_none() || status.share_id == result.share_id)
        });
        let conditions = of_device.flat_map(|status| status.conditions.iter().flatten());
        let find_true = |wanted: &String| conditions.clone().find(|it| it.type_ == *wanted && it.status == "True");
        if let Some(failure) = result.binding_failure_conditions.iter().flatten().find_map(find_true) {
            return Err(ResourceClaimError::BindingFailed {
                claim: name(&claim.metadata).to_owned(),
                reason: failure.reason.clone(),
                message: failure.message.clone(),
            });
        }
        is_ready &= result.binding_conditions.iter().flatten().all(|wanted| find_true(wanted).is_some());
    }
    Ok(is_ready)
}
