//! Whether a PodDisruptionBudget allows an eviction, and how the eviction changes it. No I/O.

use jiff::Timestamp;
use serde_json::Value;
use trireme_kinds::{
    cells::true_conditions,
    conditions::set_condition,
    status::{Cause, Details, Reason, Status},
};
use trireme_schema::json::{Json, time_text};

use crate::objects::metadata;

const CONDITION: &str = "DisruptionAllowed";
/// The most evictions that may wait for the disruption controller.
const MAX_DISRUPTED_PODS: usize = 2000;
const RETRY_AFTER_SECONDS: u32 = 10;

/// Budgets protect only pods that run and are not being deleted.
pub fn is_protected(pod: &Value) -> bool {
    !matches!(pod.at("status.phase").text(), "Pending" | "Succeeded" | "Failed") && !metadata::is_being_deleted(pod)
}

/// Whether the pod is not ready and may be evicted without using the budget (KEP-3017).
pub fn is_free(budget: &Value, pod: &Value) -> bool {
    let is_met = (1..=budget.at("status.currentHealthy").int()).contains(&budget.at("status.desiredHealthy").int());
    !true_conditions(pod).contains("Ready") && (is_met || budget.at("spec.unhealthyPodEvictionPolicy") == "AlwaysAllow")
}

/// Uses one of the allowed disruptions.
///
/// # Errors
/// 429 if there is none, or if the status is older than the spec. 403 if too many evictions wait for the controller.
pub fn charge(budget: &mut Value, pod: &str, now: Timestamp) -> Result<(), Status> {
    let allowed = budget.at("status.disruptionsAllowed").int();
    let observed = budget.at("status.observedGeneration").int();
    if observed < budget.at("metadata.generation").int() {
        return Err(refusal(budget, "is still being processed by the server.", Some(RETRY_AFTER_SECONDS)));
    }
    if budget.at("status.disruptedPods").entries().count() > MAX_DISRUPTED_PODS {
        let name = metadata::name(budget);
        let why = "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        return Err(Status::new(403, Reason::Forbidden, format!("poddisruptionbudget.policy {name:?} is forbidden: {why}")));
    }
    if allowed <= 0 {
        return Err(refusal(budget, &why_exhausted(&budget["status"]), None));
    }
    budget.set("status.disruptionsAllowed", allowed - 1);
    budget.set_entry("status.disruptedPods", pod, time_text(now));
    if allowed == 1 {
        set_condition(budget, CONDITION, ["False", "InsufficientPods", ""], now);
        for condition in budget.items_mut("status.conditions").iter_mut().filter(|condition| condition["type"] == CONDITION) {
            condition.set("observedGeneration", observed);
        }
    }
    Ok(())
}

fn why_exhausted(status: &Value) -> String {
    const REFUSES: &str = "does not allow evicting pods currently";
    let healthy = status["currentHealthy"].int();
    let desired = status["desiredHealthy"].int();
    match status["conditions"].items().iter().find(explains_refusal).map(|it| (it["reason"].text(), it["message"].text())) {
        Some(("SyncFailed", message)) => format!("{REFUSES} because it failed sync: {message}"),
        _ if healthy <= desired => format!("needs {desired} healthy pods and has {healthy} currently"),
        Some((reason, message)) => format!("{REFUSES} ({reason}): {message}"),
        None => REFUSES.to_owned(),
    }
}

fn refusal(budget: &Value, why: &str, retry_after_seconds: Option<u32>) -> Status {
    let message = format!("The disruption budget {} {why}", metadata::name(budget));
    let causes = vec![Cause { reason: "DisruptionBudget".to_owned(), message, field: String::new() }];
    Status {
        details: Some(Details { causes, retry_after_seconds, ..Details::default() }),
        ..Status::new(429, Reason::TooManyRequests, "Cannot evict pod as it would violate the pod's disruption budget.")
    }
}

fn explains_refusal(condition: &&Value) -> bool {
    condition["type"] == CONDITION && condition["status"] == "False" && !condition["message"].is_zero()
}
