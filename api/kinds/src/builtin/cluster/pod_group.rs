//! PodGroup: pods that are scheduled together. A Workload has the templates of such groups.

use serde_json::Value;
use trireme_schema::json::Json;

use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

const API_VERSION: &str = "scheduling.k8s.io/v1alpha2";
const POD_GROUP: &str = "scheduling.k8s.io.v1alpha2.PodGroup";

pub fn workload() -> Kind {
    Kind::new(API_VERSION, "Workload")
        .validate(|workload, old, _| workload.declared_rules("scheduling.k8s.io.v1alpha2.Workload", old))
        .columns([cells::name(), cells::age()])
}

pub fn kind() -> Kind {
    Kind::new(API_VERSION, "PodGroup")
        .status_keeps_metadata()
        // Every read sets this default, even while its feature gate is off.
        .prepare_create(|group, _| group.set_default("spec.disruptionMode", "Pod"))
        .validate(|group, old, _| group.declared_rules(POD_GROUP, old))
        .validate_part(Part::Status, validate_status)
        .columns([
            cells::name(),
            cells::column("Policy", "How the pods are scheduled.", policy_cell),
            cells::text_or("Workload", "spec.podGroupTemplateRef.workload.workloadName", cells::NONE),
            cells::column("Status", "Whether the pods are scheduled.", progress),
            cells::age(),
        ])
}

fn policy_cell(group: &Value) -> &'static str {
    if group.has("spec.schedulingPolicy.gang") { "Gang" } else { "Basic" }
}

fn progress(group: &Value) -> String {
    let scheduling = match cells::condition(group, "PodGroupScheduled")["status"].as_str() {
        None => "Pending",
        Some("True") => "Scheduled",
        Some(_) => "Unschedulable",
    };
    cells::condition(group, "DisruptionTarget")["reason"].as_str().unwrap_or(scheduling).to_owned()
}

fn validate_status(group: &Field, old: &Value, _: &Context) {
    group.at("status.conditions").conditions();
    for name in group.at("status.resourceClaimStatuses").each().map(|status| status.at("name")) {
        if !old.at("spec.resourceClaims").items().iter().any(|claim| claim["name"] == *name) {
            name.invalid("must match the name of an entry in `spec.resourceClaims`");
        }
    }
    group.declared_rules(POD_GROUP, Some(old));
}
