//! The taints of devices, and DeviceTaintRule, which adds a taint to the devices of any driver.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::{Json, time_text};

use super::shared;
use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

const EFFECTS: &[&str] = &["NoExecute", "NoSchedule", "None"];
const TIME_ADDED: &str = "spec.taint.timeAdded";

pub fn rule() -> Kind {
    shared::kind("resource.k8s.io/v1beta2", "DeviceTaintRule")
        .generation(&["spec"])
        .status_keeps_metadata()
        .prepare_create(|rule, context| set_time(rule.place("spec.taint"), context))
        .prepare_update(prepare_update)
        .validate(|rule, _, _| {
            shared::validate_device_id(&rule.at("spec.deviceSelector"));
            validate_taint(&rule.at("spec.taint"));
        })
        .validate_part(Part::Status, |rule, _, _| {
            rule.at("status.conditions").conditions();
            rule.at("status.conditions").max_items(8);
        })
        .columns([
            cells::name(),
            cells::text("Key", "spec.taint.key"),
            cells::text("Value", "spec.taint.value"),
            cells::text("Effect", "spec.taint.effect"),
            cells::timed("TimeAdded", "Time since the taint got its effect.", |rule, now| cells::since(rule.at(TIME_ADDED), now)),
            cells::age(),
        ])
}

pub fn set_time(taint: &mut Value, context: &Context) {
    taint.set_default("timeAdded", time_text(context.now));
}

/// The time for which pods tolerate a taint starts again when its effect changes.
fn prepare_update(new: &mut Value, old: &Value, context: &Context) {
    if new.at("spec.taint.effect") != old.at("spec.taint.effect") && new.at(TIME_ADDED) == old.at(TIME_ADDED) {
        new.remove_at(TIME_ADDED);
    }
    set_time(new.place("spec.taint"), context);
}

pub fn validate_taint(taint: &Field) {
    taint.at("key").syntax(names::is_qualified_name);
    taint.at("value").syntax(names::is_label_value);
    taint.at("effect").required_one_of(EFFECTS);
}

pub fn validate_toleration(toleration: &Field) {
    let operator = toleration.at("operator");
    let value = toleration.at("value");
    toleration.at("key").optional_syntax(names::is_qualified_name);
    match operator.text() {
        "Exists" if !value.is_zero() => value.invalid("must be empty for operator `Exists`"),
        "Equal" => value.syntax(names::is_label_value),
        _ => operator.one_of(&["Equal", "Exists"]),
    }
    toleration.at("effect").optional_one_of(EFFECTS);
}
