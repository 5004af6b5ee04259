//! What the failure of a pod means for its Job (`podFailurePolicy`, KEP-3329).

use k8s_openapi::api::batch::v1::{JobSpec, PodFailurePolicyOnExitCodesRequirement, PodFailurePolicyOnPodConditionsPattern};
use trireme_controlloop::ObjectKey;
use trireme_placement::pod_summary::PodSummary;

use super::pods::container_statuses;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureAction {
    Count,
    Ignore,
    FailIndex,
    FailJob { message: String },
}

/// The action of the first rule that matches.
pub fn action_for(spec: &JobSpec, pod: &PodSummary) -> FailureAction {
    for (position, rule) in spec.pod_failure_policy.iter().flat_map(|policy| &policy.rules).enumerate() {
        let cause = match &rule.on_exit_codes {
            Some(codes) => matching_exit(codes, pod),
            None => matching_condition(rule.on_pod_conditions.as_deref().unwrap_or_default(), pod),
        };
        let Some(cause) = cause else { continue };
        return match rule.action.as_str() {
            "Ignore" => FailureAction::Ignore,
            "FailIndex" => FailureAction::FailIndex,
            "FailJob" => FailureAction::FailJob { message: format!("{cause} matching FailJob rule at index {position}") },
            _ => FailureAction::Count,
        };
    }
    FailureAction::Count
}

fn matching_exit(codes: &PodFailurePolicyOnExitCodesRequirement, pod: &PodSummary) -> Option<String> {
    container_statuses(pod).find_map(|container| {
        let code = container.state.terminated.as_ref()?.exit_code;
        let is_meant = codes.container_name.as_deref().is_none_or(|name| name == &*container.name);
        (is_meant && code != 0 && codes.values.contains(&code) == (codes.operator == "In"))
            .then(|| format!("Container {} for pod {} failed with exit code {code}", container.name, ObjectKey::of(pod)))
    })
}

fn matching_condition(patterns: &[PodFailurePolicyOnPodConditionsPattern], pod: &PodSummary) -> Option<String> {
    let found = pod.status.as_ref()?.conditions.as_ref()?.iter().find(|condition| {
        patterns.iter().any(|it| it.type_ == condition.type_ && it.status.as_deref().unwrap_or("True") == condition.status)
    })?;
    Some(format!("Pod {} has condition {}", ObjectKey::of(pod), found.type_))
}
