//! HorizontalPodAutoscaler: scales a workload by its metrics.

mod metrics;
mod v1;

use serde_json::{Value, json};
use trireme_schema::json::Json;

use crate::{
    cells,
    features::Gate,
    kind::Kind,
    registry::{Context, Part, split_api_version},
    validation::Field,
};

pub fn kind() -> Kind {
    Kind::new("autoscaling/v2", "HorizontalPodAutoscaler")
        .version("autoscaling/v1", v1::to_v2, v1::from_v2, &[])
        .defaults(set_defaults)
        .validate(validate)
        .validate_part(Part::Status, |scaler, _, _| {
            scaler.at("status.currentReplicas").non_negative();
            scaler.at("status.desiredReplicas").non_negative();
        })
        .columns([
            cells::name(),
            cells::column("Reference", "The workload that is scaled.", reference_cell),
            cells::column("Targets", "The current and the wanted value of the metrics.", metrics::cell),
            cells::column("MinPods", "The value of spec.minReplicas.", |scaler| scaler.at("spec.minReplicas").to_string()),
            cells::integer("MaxPods", "spec.maxReplicas").of_type("string"),
            cells::integer("Replicas", "status.currentReplicas").of_type("string"),
            cells::age(),
        ])
}

fn reference_cell(scaler: &Value) -> String {
    format!("{}/{}", scaler.at("spec.scaleTargetRef.kind").text(), scaler.at("spec.scaleTargetRef.name").text())
}

fn set_defaults(scaler: &mut Value) {
    v1::remove_annotations(scaler);
    scaler.set_default("spec.minReplicas", 1);
    scaler.set_default("spec.metrics", [metrics::cpu_target(80)]);
    if let Some(behavior) = scaler.at_mut("spec.behavior") {
        behavior.set_default("scaleUp.stabilizationWindowSeconds", 0);
        behavior.set_default("scaleUp.selectPolicy", "Max");
        behavior.set_default("scaleUp.policies", [scaling_policy("Pods", 4), scaling_policy("Percent", 100)]);
        behavior.set_default("scaleDown.selectPolicy", "Max");
        behavior.set_default("scaleDown.policies", [scaling_policy("Percent", 100)]);
    }
}

fn scaling_policy(unit: &str, value: u32) -> Value {
    json!({ "type": unit, "value": value, "periodSeconds": 15 })
}

fn validate(scaler: &Field, old: Option<&Value>, context: &Context) {
    let spec = scaler.at("spec");
    let [fewest, most, target, metrics] = ["minReplicas", "maxReplicas", "scaleTargetRef", "metrics"].map(|name| spec.at(name));
    let allows_zero = context.gates.is_on(Gate::HPAScaleToZero) || old.is_some_and(|old| old.at("spec.minReplicas") == 0);
    let minimum = i64::from(!allows_zero);
    fewest.not_below(minimum, &format!("must be greater than or equal to {minimum}"));
    if most.require_because("must be set and greater than 0") {
        most.not_below(1, "must be greater than or equal to 1");
    }
    most.not_below(fewest.int(), "must be greater than or equal to `minReplicas`");
    metrics::validate_reference(&target);
    let api_version = target.at("apiVersion");
    if split_api_version(api_version.text()).0.is_empty() && target["kind"] != "ReplicationController" {
        api_version.invalid_value(api_version.text(), "apiVersion must specify API group");
    }
    for metric in metrics.each() {
        metrics::validate(&metric);
    }
    if fewest.int() == 0 && !metrics.items().iter().any(|metric| matches!(metric["type"].text(), "Object" | "External")) {
        metrics.forbidden("must specify at least one Object or External metric to support scaling to zero replicas");
    }
    validate_pace(&spec.at("behavior.scaleUp"));
    validate_pace(&spec.at("behavior.scaleDown"));
}

fn validate_pace(rules: &Field) {
    let window = rules.at("stabilizationWindowSeconds");
    window.not_below(0, "must be greater than or equal to zero");
    window.not_above(3600, "must be less than or equal to 3600");
    rules.at("selectPolicy").optional_one_of(&["Disabled", "Max", "Min"]);
    for policy in rules.at("policies").each() {
        policy.at("type").one_of(&["Percent", "Pods"]);
        policy.at("value").not_below(1, "must be greater than zero");
        policy.at("periodSeconds").not_below(1, "must be greater than zero");
        policy.at("periodSeconds").not_above(1800, "must be less than or equal to 1800");
    }
    rules.at("tolerance").non_negative();
}
