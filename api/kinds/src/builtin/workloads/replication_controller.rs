//! ReplicationController: the older form of ReplicaSet, whose selector is a map of labels.

use serde_json::Value;
use trireme_primitives::selector::LabelSelector;
use trireme_schema::json::Json;

use super::{replica_set, replicas};
use crate::{
    builtin::pod::{template::spec_changes, warnings},
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

pub fn kind() -> Kind {
    let selector = replicas::selector_column("spec.selector", cells::labels);
    Kind::new("v1", "ReplicationController")
        .generation(&["spec"])
        .delete_orphans()
        .defaults(defaults)
        .validate(validate)
        .validate_part(Part::Status, replicas::validate_status)
        .selectable_as("status.replicas", &["status.replicas"], "0")
        .columns(replicas::columns(replica_set::count_columns(), "spec.template").chain([selector]))
}

fn defaults(controller: &mut Value) {
    if let Some(labels) = controller.at("spec.template.metadata").get("labels").cloned() {
        controller.set_default("spec.selector", labels.clone());
        controller.set_default("metadata.labels", labels);
    }
}

fn validate(controller: &Field, old: Option<&Value>, context: &Context) {
    if !spec_changes(controller, old) {
        return;
    }
    let spec = controller.at("spec");
    let template = controller.at("spec.template");
    spec.at("minReadySeconds").non_negative();
    spec.at("selector").require();
    spec.at("replicas").non_negative();
    if template.require() {
        let selected = spec["selector"].entries().map(|(key, value)| (key.as_str(), value.text()));
        replicas::match_labels(&spec, &LabelSelector::from_labels(selected));
        replicas::validate_template(&template, "ReplicationController", context);
    }
    replicas::warn_of_name(controller, old);
    warnings::about_content(&template);
}
