//! When the pods of a tainted device must go. No I/O.

use jiff::Timestamp;
use k8s_openapi::api::resource::v1::{DeviceRequestAllocationResult, DeviceTaint, ResourceClaim};
use trireme_placement::resource_claims::tolerates;

use crate::common::deadline::plus_seconds;

pub const NO_EXECUTE: &str = "NoExecute";

pub fn devices_of(claim: &ResourceClaim) -> &[DeviceRequestAllocationResult] {
    let allocation = claim.status.as_ref().and_then(|status| status.allocation.as_ref());
    allocation.and_then(|allocation| allocation.devices.as_ref()?.results.as_deref()).unwrap_or_default()
}

/// `None` if the NoExecute taint is tolerated without a limit. As in Kubernetes, only tolerations that name this effect count,
/// and of several with a limit the shortest.
pub fn eviction_time(device: &DeviceRequestAllocationResult, taint: &DeviceTaint) -> Option<Timestamp> {
    let tolerations = device.tolerations.iter().flatten().filter(|it| it.effect.as_deref() == Some(NO_EXECUTE));
    let limits: Option<Vec<i64>> = tolerations.filter(|it| tolerates(it, taint)).map(|it| it.toleration_seconds).collect();
    let added = taint.time_added.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0);
    Some(plus_seconds(added, limits?.into_iter().min().unwrap_or(0).max(0)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_shortest_toleration_counts_unless_one_has_no_limit() {
        let taint = json!({"key": "k", "effect": NO_EXECUTE, "timeAdded": "1970-01-01T00:00:10Z"});
        let taint = serde_json::from_value(taint).unwrap();
        let lasting = |seconds: Option<i64>| json!({"operator": "Exists", "effect": NO_EXECUTE, "tolerationSeconds": seconds});
        let cases = [
            (json!([]), Some(10)),
            (json!([{"operator": "Exists"}]), Some(10)),
            (json!([{"key": "other", "operator": "Exists", "effect": NO_EXECUTE}]), Some(10)),
            (json!([lasting(Some(-5))]), Some(10)),
            (json!([lasting(Some(60)), lasting(Some(30))]), Some(40)),
            (json!([lasting(Some(30)), lasting(None)]), None),
        ];
        for (tolerations, expected) in cases {
            let device = json!({"request": "r", "driver": "d", "pool": "p", "device": "x", "tolerations": tolerations});
            let time = eviction_time(&serde_json::from_value(device).unwrap(), &taint);
            assert_eq!(time.map(Timestamp::as_second), expected, "{tolerations}");
        }
    }
}
