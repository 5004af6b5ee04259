//! Deployment: replaces the pods of one ReplicaSet with the pods of the next when the template changes.

use serde_json::Value;
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;

use super::{replica_set, replicas};
use crate::{
    builtin::pod::template::spec_changes,
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

pub fn kind() -> Kind {
    Kind::new("apps/v1", "Deployment")
        // The controller copies the annotations to the ReplicaSets.
        .generation(&["spec", "metadata.annotations"])
        .defaults_of("apps.v1.DeploymentSpec", defaults)
        .prepare_update(|deployment, old, context| {
            if context.part == Part::Status {
                deployment.copy_from(old, "metadata.labels");
            }
        })
        .reset_fields(Part::Status, &["spec", "metadata.labels"])
        .validate(validate)
        .validate_part(Part::Status, replicas::validate_status)
        .columns(replicas::columns_with_selector([
            replicas::ready_column(),
            cells::integer("Up-to-date", "status.updatedReplicas").of_type("string"),
            cells::integer("Available", "status.availableReplicas").of_type("string"),
        ]))
}

fn defaults(spec: &mut Value) {
    spec.set_default("replicas", 1);
    spec.set_default("revisionHistoryLimit", 10);
    spec.set_default("progressDeadlineSeconds", 600);
    spec.set_default("strategy.type", "RollingUpdate");
    if spec.at("strategy.type") == "RollingUpdate" {
        spec.set_default("strategy.rollingUpdate.maxUnavailable", "25%");
        spec.set_default("strategy.rollingUpdate.maxSurge", "25%");
    }
}

fn validate(deployment: &Field, old: Option<&Value>, context: &Context) {
    if !spec_changes(deployment, old) {
        return;
    }
    let spec = deployment.at("spec");
    spec.at("replicas").non_negative();
    replica_set::validate_pods(deployment, old, context);
    validate_strategy(&spec.at("strategy"));
    spec.all_non_negative(&["minReadySeconds", "revisionHistoryLimit", "progressDeadlineSeconds"]);
    if spec["progressDeadlineSeconds"].int() <= spec["minReadySeconds"].int() {
        spec.at("progressDeadlineSeconds").invalid("must be greater than minReadySeconds");
    }
}

fn validate_strategy(strategy: &Field) {
    let rolling = strategy.at("rollingUpdate");
    match strategy["type"].text() {
        "Recreate" if rolling.is_null() => {}
        "Recreate" => rolling.forbidden("may not be specified when strategy `type` is 'Recreate'"),
        "RollingUpdate" => {
            let unavailable = rolling.at("maxUnavailable");
            if (unavailable.int_or_percent(), rolling.at("maxSurge").int_or_percent()) == (0, 0) {
                unavailable.invalid("may not be 0 when `maxSurge` is 0");
            }
            unavailable.at_most_100_percent();
        }
        _ => strategy.report(|path| FieldError::not_supported(path, strategy.value().clone(), &["Recreate", "RollingUpdate"])),
    }
}
