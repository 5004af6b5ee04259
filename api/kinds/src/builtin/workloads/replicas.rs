//! What the kinds have in common that keep pods from a template running.

use serde_json::Value;
use trireme_primitives::selector::LabelSelector;
use trireme_schema::json::Json;

use crate::{
    builtin::pod::{template, warnings},
    cells::{self, TableColumn},
    registry::Context,
    validation::Field,
};

/// Checks that `spec.selector` is there and selects by something. `kind` is the word in the message.
pub fn validate_selector(spec: &Field, kind: &str) {
    let selector = spec.at("selector");
    match selector.value() {
        Value::Null => selector.missing(""),
        empty if empty.is_zero() => selector.invalid(format!("empty selector is invalid for {kind}")),
        _ => selector.label_selector(),
    }
}

/// Checks that `spec.selector` matches the template. Returns whether it can be evaluated at all.
pub fn match_template(spec: &Field) -> bool {
    LabelSelector::from_json(&spec["selector"]).map(|selector| match_labels(spec, &selector)).is_ok()
}

pub fn match_labels(spec: &Field, selector: &LabelSelector) {
    let labels = spec.at("template.metadata.labels");
    if !selector.matches(labels.value()) {
        labels.invalid("`selector` does not match template `labels`");
    }
}

/// Validates a template whose pods must not end by themselves.
pub fn validate_template(template: &Field, kind: &str, context: &Context) {
    template::validate(template, context);
    template.at("spec.restartPolicy").one_of(&["Always"]);
    if let Some(deadline) = template.given("spec.activeDeadlineSeconds") {
        deadline.forbidden(format!("activeDeadlineSeconds in {kind} is not Supported"));
    }
}

pub fn warn_of_name(object: &Field, old: Option<&Value>) {
    if old.is_none() {
        warnings::about_name(object, "Pod names and hostnames");
    }
}

/// Checks the counts in the status of any of these kinds.
pub fn validate_status(object: &Field, old: &Value, _: &Context) {
    let status = object.at("status");
    for (name, _) in status.entries().filter(|(_, value)| value.is_number()) {
        status.at(name).non_negative();
    }
    let parts: &[&str] = match object["kind"].text() {
        "DaemonSet" => &[],
        "Deployment" => &["updatedReplicas", "readyReplicas", "availableReplicas"],
        "StatefulSet" => &["readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas"],
        _ => &["fullyLabeledReplicas", "readyReplicas", "availableReplicas"],
    };
    for part in parts.iter() {
        validate_at_most(&status, part, "status.", "replicas");
    }
    validate_at_most(&status, "availableReplicas", if object["kind"] == "StatefulSet" { "status." } else { "" }, "readyReplicas");
    let collisions = status.at("collisionCount");
    if collisions.as_i64() < old.at("status.collisionCount").as_i64() {
        collisions.invalid_value(collisions.int(), "cannot be decremented");
    }
}

fn validate_at_most(status: &Field, part: &str, prefix: &str, whole: &str) {
    if status[part].int() > status[whole].int() {
        status.at(part).invalid_value(status[part].int(), format!("cannot be greater than {prefix}{whole}"));
    }
}

pub fn ready_column() -> TableColumn {
    cells::column("Ready", "Pods that are ready, of those that should run.", |object| {
        format!("{}/{}", object.at("status.readyReplicas").int(), object.at("spec.replicas").int())
    })
}

pub fn selector_column(path: &'static str, show: fn(&Value) -> String) -> TableColumn {
    cells::column("Selector", "The selector of the pods.", move |object| show(object.at(path))).wide()
}

/// The name, the kind's own columns, the age, and the containers of the template at a path.
pub fn columns(own: impl IntoIterator<Item = TableColumn>, template: &'static str) -> impl Iterator<Item = TableColumn> {
    [cells::name()].into_iter().chain(own).chain([cells::age()]).chain(template::columns(template).map(TableColumn::wide))
}

/// The same for the usual spec, and its selector.
pub fn columns_with_selector(own: impl IntoIterator<Item = TableColumn>) -> impl Iterator<Item = TableColumn> {
    columns(own, "spec.template").chain([selector_column("spec.selector", cells::selector)])
}
