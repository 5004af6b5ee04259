//! PodDisruptionBudget: how many pods of a set may be evicted at a time.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

pub fn kind() -> Kind {
    Kind::new("policy/v1", "PodDisruptionBudget")
        .put_needs_version()
        .name_rule(names::is_path_segment_name)
        .generation(&["spec"])
        .validate(validate)
        .validate_part(Part::Status, validate_status)
        .columns([
            cells::name(),
            amount_column("Min Available", "spec.minAvailable"),
            amount_column("Max Unavailable", "spec.maxUnavailable"),
            cells::integer("Allowed Disruptions", "status.disruptionsAllowed"),
            cells::age(),
        ])
}

fn amount_column(name: &str, path: &'static str) -> cells::TableColumn {
    cells::column(name, &format!("The value of {path}."), move |budget| match budget.at(path) {
        Value::Number(number) => number.to_string(),
        other => other.as_str().unwrap_or("N/A").to_owned(),
    })
}

fn validate(budget: &Field, _: Option<&Value>, _: &Context) {
    let spec = budget.at("spec");
    let amounts = ["minAvailable", "maxUnavailable"].map(|name| spec.given(name));
    if amounts.iter().all(Option::is_some) {
        spec.invalid("minAvailable and maxUnavailable cannot be both set");
    }
    for amount in amounts.iter().flatten() {
        amount.int_or_percent();
        amount.at_most_100_percent();
    }
    spec.at("selector").label_selector();
    spec.at("unhealthyPodEvictionPolicy").optional_one_of(&["AlwaysAllow", "IfHealthyBudget"]);
}

fn validate_status(budget: &Field, _: &Value, _: &Context) {
    let status = budget.at("status");
    status.at("conditions").conditions();
    status.all_non_negative(&["disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods"]);
}
