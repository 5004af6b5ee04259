//! DaemonSet: one pod on each node.

use serde_json::Value;
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;

use super::replicas;
use crate::{
    builtin::pod::{template::spec_changes, warnings},
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

/// Counts the changes of the template. It was a field in earlier versions of the kind.
const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

pub fn kind() -> Kind {
    Kind::new("apps/v1", "DaemonSet")
        .generation(&["spec"])
        .defaults(defaults)
        .prepare_create(|set, _| set_template_generation(set, template_generation(set).max(1)))
        .prepare_update(|set, old, _| {
            let is_changed = set.at("spec.template") != old.at("spec.template");
            set_template_generation(set, template_generation(old).saturating_add(is_changed.into()));
        })
        .validate(validate)
        .validate_part(Part::Status, replicas::validate_status)
        .columns(replicas::columns_with_selector([
            cells::integer("Desired", "status.desiredNumberScheduled"),
            cells::integer("Current", "status.currentNumberScheduled"),
            cells::integer("Ready", "status.numberReady"),
            cells::integer("Up-to-date", "status.updatedNumberScheduled"),
            cells::integer("Available", "status.numberAvailable"),
            cells::column("Node Selector", "Labels of the nodes.", |set| {
                cells::labels(set.at("spec.template.spec.nodeSelector"))
            }),
        ]))
}

fn template_generation(set: &Value) -> i64 {
    set.at("metadata.annotations")[TEMPLATE_GENERATION].text().parse().unwrap_or_default()
}

fn set_template_generation(set: &mut Value, generation: i64) {
    set.set_entry("metadata.annotations", TEMPLATE_GENERATION, generation.to_string());
}

fn defaults(set: &mut Value) {
    set_template_generation(set, template_generation(set));
    set.set_default("spec.revisionHistoryLimit", 10);
    let strategy = set.place("spec.updateStrategy");
    strategy.set_default("type", "RollingUpdate");
    let is_rolling = strategy["type"] == "RollingUpdate";
    if is_rolling || strategy.has("rollingUpdate") {
        strategy.set_default("rollingUpdate.maxUnavailable", i64::from(is_rolling));
        strategy.set_default("rollingUpdate.maxSurge", 0);
    }
}

fn validate(set: &Field, old: Option<&Value>, context: &Context) {
    if !spec_changes(set, old) {
        return;
    }
    let spec = set.at("spec");
    let strategy = set.at("spec.updateStrategy");
    for old in old.iter() {
        set.immutable(old, &["spec.selector"]);
    }
    if spec.has("selector") {
        replicas::validate_selector(&spec, "daemonset");
    }
    replicas::match_template(&spec);
    replicas::validate_template(&spec.at("template"), "DaemonSet", context);
    spec.all_non_negative(&["minReadySeconds", "revisionHistoryLimit"]);
    match strategy["type"].text() {
        "OnDelete" => {}
        "RollingUpdate" => validate_rolling_update(&strategy.at("rollingUpdate")),
        _ => strategy.report(|path| FieldError::not_supported(path, strategy.value().clone(), &["RollingUpdate", "OnDelete"])),
    }
    warnings::about_content(&spec.at("template"));
}

fn validate_rolling_update(rolling: &Field) {
    let unavailable = rolling.at("maxUnavailable");
    let surge = rolling.at("maxSurge");
    let amounts = (unavailable.int_or_percent(), surge.int_or_percent());
    unavailable.at_most_100_percent();
    surge.at_most_100_percent();
    match amounts {
        (0, 0) => unavailable.missing("cannot be 0 when maxSurge is 0"),
        (0, _) | (_, 0) => {}
        _ => surge.invalid("may not be set when maxUnavailable is non-zero"),
    }
}
