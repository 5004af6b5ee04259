//! Whether the budget for zones allows the eviction of a ready pod. No I/O.
//!
//! One Lease names the zone that is disrupted. A drain takes it with its first eviction, and the controller of zones renews it.

use jiff::Timestamp;
use serde_json::Value;
use trireme_kinds::status::{Cause, Details, Reason, Status};
use trireme_primitives::zones::{BUDGET_LEASE_SECONDS, ZONE_LABEL};
use trireme_schema::json::{Json, micro_time_text};

/// Returns the changed Lease if the zone of the pod's node takes it.
///
/// # Errors
/// 429 while another zone has it.
pub fn charge(lease: &Value, node: &Value, now: Timestamp) -> Result<Option<Value>, Status> {
    let zone = node.at("metadata.labels")[ZONE_LABEL].text();
    let renewed: Option<Timestamp> = lease.at("spec.renewTime").text().parse().ok();
    let is_current = renewed.is_some_and(|renewed| now.duration_since(renewed).as_secs() < BUDGET_LEASE_SECONDS.into());
    let holder = if is_current { lease.at("spec.holderIdentity").text() } else { "" };
    if zone.is_empty() || holder == zone {
        return Ok(None);
    }
    if !holder.is_empty() {
        return Err(refusal(holder));
    }
    if node.at("spec.unschedulable") != &Value::Bool(true) {
        return Ok(None);
    }
    let mut lease = lease.clone();
    lease.set("spec.holderIdentity", zone);
    lease.set("spec.renewTime", micro_time_text(now));
    lease.set("spec.leaseDurationSeconds", BUDGET_LEASE_SECONDS);
    Ok(Some(lease))
}

fn refusal(holder: &str) -> Status {
    let remedy = "Wait, or set disruptionBudget to false in the ZonePolicy";
    let message = format!("Cannot evict pod while another zone, {holder}, is down or being drained. {remedy}.");
    let causes = vec![Cause { reason: "DisruptionBudget".to_owned(), message: message.clone(), field: String::new() }];
    Status { details: Some(Details { causes, ..Details::default() }), ..Status::new(429, Reason::TooManyRequests, message) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn one_zone_at_a_time_is_disrupted() {
        let lease = json!({ "spec": { "holderIdentity": "a", "renewTime": "1970-01-01T00:00:00.000000Z" } });
        for (second, zone, is_cordoned, expected) in [
            (9, "a", true, "allowed"),
            (9, "b", true, "refused"),
            (9, "b", false, "refused"),
            (9, "", true, "allowed"),
            (10, "b", false, "allowed"),
            (10, "b", true, "b"),
        ] {
            let node = json!({ "metadata": { "labels": { ZONE_LABEL: zone } }, "spec": { "unschedulable": is_cordoned } });
            let outcome = match charge(&lease, &node, Timestamp::from_second(second).unwrap()) {
                Ok(None) => "allowed".to_owned(),
                Ok(Some(lease)) => lease.at("spec.holderIdentity").text().to_owned(),
                Err(_) => "refused".to_owned(),
            };
            assert_eq!(outcome, expected, "{zone} after {second} s");
        }
    }
}
