//! Completes and validates a new pod.

use serde_json::{Value, json};
use trireme_primitives::names;
use trireme_schema::json::{Json, time_text};

use super::{
    amounts, annotations,
    spec::{
        self,
        scheduling::{self, POD_AFFINITIES, PREFERRED, REQUIRED},
    },
    warnings,
};
use crate::{
    features::Gate,
    registry::Context,
    validation::{Field, Findings},
};

/// How many `matchLabelKeys` and `mismatchLabelKeys` a pod may have. Kubernetes has no limit, but each key of four bytes becomes
/// a requirement that takes a kilobyte of memory.
const LABEL_KEYS_LIMIT: usize = 10_000;

pub fn prepare(pod: &mut Value, context: &Context) {
    pod.set("status", json!({ "phase": "Pending", "qosClass": amounts::qos_class(&pod["spec"]) }));
    if pod.has("spec.schedulingGates") {
        let condition = json!({
            "type": "PodScheduled",
            "status": "False",
            "reason": "SchedulingGated",
            "message": "Scheduling is blocked due to non-empty scheduling gates",
            "lastProbeTime": null,
            "lastTransitionTime": time_text(context.now),
        });
        pod.push("status.conditions", condition);
    }
    if (1..=LABEL_KEYS_LIMIT).contains(&count_label_keys(&Findings::default().root(&pod["spec"]))) {
        merge_label_keys(pod, context);
    }
    annotations::copy_app_armor_to_fields(pod);
}

fn count_label_keys(spec: &Field) -> usize {
    let terms = scheduling::pod_affinity_terms(spec).chain(spec.at("topologySpreadConstraints").each());
    terms.map(|term| term["matchLabelKeys"].items().len() + term["mismatchLabelKeys"].items().len()).sum()
}

/// Adds the pod's own labels to the selectors that name their keys (KEP-3633, KEP-3243).
fn merge_label_keys(pod: &mut Value, context: &Context) {
    let labels = pod.at("metadata.labels").entries().filter(|(_, value)| names::is_label_value(value.text()).is_empty());
    let labels: Value = labels.map(|(key, value)| (key, value.clone())).collect();
    let spec = pod.place("spec");
    for path in POD_AFFINITIES {
        let Some(affinity) = spec.at_mut(path) else { continue };
        for term in affinity.items_mut(REQUIRED) {
            merge_into_selector(&labels, term);
        }
        for weighted in affinity.items_mut(PREFERRED).iter_mut() {
            merge_into_selector(&labels, weighted.place("podAffinityTerm"));
        }
    }
    if context.gates.is_on(Gate::MatchLabelKeysInPodTopologySpreadSelectorMerge) {
        for constraint in spec.items_mut("topologySpreadConstraints") {
            merge_into_selector(&labels, constraint);
        }
    }
}

/// Adds a requirement to the term's selector for each of its label keys that the pod has.
fn merge_into_selector(labels: &Value, term: &mut Value) {
    if !term.has("labelSelector") {
        return;
    }
    for (keys, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        let requirement = |key| Some(json!({ "key": key, "operator": operator, "values": [labels.get(key)?] }));
        let added: Vec<Value> = term[keys].texts().filter_map(requirement).collect();
        for requirement in added {
            term.push("labelSelector.matchExpressions", requirement);
        }
    }
}

pub fn validate(pod: &Field, context: &Context) {
    let spec = pod.at("spec");
    annotations::validate(&pod.at("metadata.annotations"), &spec, context.gates);
    spec::validate_pod(pod, context.gates);
    if spec.has("resourceClaims") && annotations::is_mirror(pod) {
        pod.key("").forbidden("static pods do not support resource claims");
    }
    spec.at("ephemeralContainers").forbid_because("cannot be set on create");
    if spec.has("nodeName") && spec.has("schedulingGates") {
        spec.at("nodeName").forbidden("cannot be set until all schedulingGates have been cleared");
    }
    if count_label_keys(&spec) > LABEL_KEYS_LIMIT {
        spec.forbidden(format!("may not have more than {LABEL_KEYS_LIMIT} matchLabelKeys and mismatchLabelKeys"));
    }
    annotations::validate_profiles(pod);
    warnings::about_name(pod, "the Pod's hostname");
    warnings::about_content(pod);
}
