//! ReplicaSet: a number of pods from one template.

use serde_json::Value;
use trireme_schema::json::Json;

use super::replicas;
use crate::{
    builtin::pod::{template::spec_changes, warnings},
    cells::{self, TableColumn},
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

pub fn kind() -> Kind {
    Kind::new("apps/v1", "ReplicaSet")
        .owner_decides_gates()
        .generation(&["spec"])
        .defaults(|set| set.set_default("spec.replicas", 1))
        .validate(validate)
        .validate_part(Part::Status, replicas::validate_status)
        .columns(replicas::columns_with_selector(count_columns()))
}

pub fn count_columns() -> [TableColumn; 3] {
    [
        cells::integer("Desired", "spec.replicas"),
        cells::integer("Current", "status.replicas"),
        cells::integer("Ready", "status.readyReplicas"),
    ]
}

fn validate(set: &Field, old: Option<&Value>, context: &Context) {
    if spec_changes(set, old) {
        set.all_non_negative(&["spec.replicas", "spec.minReadySeconds"]);
        validate_pods(set, old, context);
    }
}

/// The selector and the template. Kubernetes has the same messages for ReplicaSets and Deployments.
pub fn validate_pods(object: &Field, old: Option<&Value>, context: &Context) {
    let spec = object.at("spec");
    replicas::validate_selector(&spec, "deployment");
    if !replicas::match_template(&spec) {
        spec.at("selector").invalid("invalid label selector");
    } else if old.is_none_or(|old| old["spec"]["template"] != spec["template"]) {
        // A template that was stored under other rules must not prevent scaling down.
        replicas::validate_template(&spec.at("template"), "ReplicaSet", context);
    }
    for old in old.iter() {
        object.immutable(old, &["spec.selector"]);
    }
    replicas::warn_of_name(object, old);
    warnings::about_content(&spec.at("template"));
}
