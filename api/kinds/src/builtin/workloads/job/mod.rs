//! Job: runs pods until enough of them have succeeded.

pub mod indexes;
mod policies;
pub mod spec;
mod status;

use jiff::Timestamp;
use serde_json::Value;
use trireme_primitives::{names, selector::LabelSelector};
use trireme_schema::json::Json;

use super::replicas;
use crate::{
    builtin::pod::{changes, template::spec_changes},
    cells::{self, true_conditions},
    features::Gate,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

const POD_LABELS: &str = "spec.template.metadata.labels";
const UID_LABEL: &str = "batch.kubernetes.io/controller-uid";

pub fn kind() -> Kind {
    Kind::new("batch/v1", "Job")
        .generation(&["spec"])
        .delete_orphans()
        .defaults(|job| defaults(job.place("spec")))
        .defaults_of("batch.v1.PodFailurePolicyOnPodConditionsPattern", |pattern| pattern.set_if_zero("status", "True"))
        .prepare_create(prepare_create)
        .prepare_update(|job, _, _| inherit_labels(job))
        .validate(validate)
        .validate_part(Part::Status, status::validate)
        .selectable_as("status.successful", &["status.succeeded"], "0")
        .columns(replicas::columns_with_selector([
            cells::column("Status", "The condition that matters most.", status_cell),
            cells::column("Completions", "Pods that have succeeded, of those that must.", completions_cell),
            cells::timed("Duration", "How long the job has run.", duration_cell),
        ]))
}

/// The template of a CronJob does not get these.
fn defaults(spec: &mut Value) {
    if !spec.has("parallelism") {
        spec.set("parallelism", 1);
        spec.set_default("completions", 1);
    }
    spec.set_default("backoffLimit", if spec.has("backoffLimitPerIndex") { i32::MAX } else { 6 });
    spec.set_default("podReplacementPolicy", if spec.has("podFailurePolicy") { "Failed" } else { "TerminatingOrFailed" });
    spec.set_default("completionMode", "NonIndexed");
    spec.set_default("manualSelector", false);
    spec.set_default("suspend", false);
}

fn generated_labels(job: &Value) -> Value {
    let uid = job.at("metadata.uid").text();
    let name = job.at("metadata.name").text();
    Value::from_iter([("controller-uid", uid), ("job-name", name), (UID_LABEL, uid), ("batch.kubernetes.io/job-name", name)])
}

fn prepare_create(job: &mut Value, _: &Context) {
    if !job.at("spec.manualSelector").flag() {
        let labels = generated_labels(job);
        for (path, key) in
            labels.entries().map(|(key, _)| (POD_LABELS, key.as_str())).chain([("spec.selector.matchLabels", UID_LABEL)])
        {
            if job.at(path)[key].is_null() {
                job.set_entry(path, key, labels[key].clone());
            }
        }
    }
    inherit_labels(job);
}

/// A job without labels gets its pods' labels. This is not among the defaults, because it includes the generated labels.
fn inherit_labels(job: &mut Value) {
    if !job.has("metadata.labels") && job.has(POD_LABELS) {
        job.set("metadata.labels", job.at(POD_LABELS).clone());
    }
}

fn validate(job: &Field, old: Option<&Value>, context: &Context) {
    if !spec_changes(job, old) {
        return;
    }
    let spec = job.at("spec");
    let selector = job.at("spec.selector");
    if !spec["manualSelector"].flag() && !selector.is_null() {
        validate_generated_labels(job);
    }
    replicas::warn_of_name(job, old);
    spec::validate(&spec, context);
    if selector.is_null() {
        selector.missing("")
    } else {
        selector.label_selector()
    }
    replicas::match_template(&spec);
    if indexes::is_indexed(&spec) && spec["completions"].int() > 0 {
        let name = job.at("metadata.name");
        let last_host = format!("{}-{}", name.text(), spec["completions"].int() - 1);
        if !names::is_dns1123_label(&last_host).is_empty() {
            name.invalid(format!("will not able to create pod with invalid DNS label: {last_host}"));
        }
    }
    if let Some(old) = old {
        validate_update(&spec, &old["spec"]);
        validate_template_update(&spec.at("template"), old, context);
    }
}

fn validate_generated_labels(job: &Field) {
    let expected = generated_labels(job);
    let labels = job.at(POD_LABELS);
    let selector = job.at("spec.selector");
    for (key, value) in expected.entries().filter(|(key, value)| labels[key] != **value) {
        let label = labels.key(key);
        let why = format!("must be '{}'", value.text());
        if label.is_null() { label.missing(why) } else { label.with(&labels).invalid(why) }
    }
    if LabelSelector::from_json(&selector).is_ok_and(|selector| !selector.matches(&expected)) {
        selector.invalid("`selector` not auto-generated");
    }
}

fn validate_update(spec: &Field, old: &Value) {
    if !indexes::is_indexed(spec) {
        spec.immutable(old, &["completions"]);
    } else if ![&Value::Null, &old["completions"], &spec["parallelism"]].contains(&&spec["completions"]) {
        spec.at("completions").invalid("can only be modified in tandem with spec.parallelism");
    }
    spec.immutable(
        old,
        &["selector", "completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy", "successPolicy"],
    );
}

/// While a suspended job has no pods, a queue may change where they will run and what they request (KEP-2926, KEP-5440).
fn validate_template_update(template: &Field, old_job: &Value, context: &Context) {
    let is_suspended = old_job.at("spec.suspend").flag();
    let is_unstarted = is_suspended && !old_job.has("status.startTime");
    let is_idle =
        (is_unstarted || is_suspended && true_conditions(old_job).contains("Suspended")) && !old_job.has("status.active");
    let may_move = if context.gates.is_on(Gate::MutableSchedulingDirectivesForSuspendedJobs) { is_idle } else { is_unstarted };
    let mut rest = template.value().clone();
    let old = old_job.at("spec.template");
    if may_move {
        for path in ["metadata.annotations", "metadata.labels", "spec.nodeSelector", "spec.schedulingGates", "spec.tolerations"] {
            rest.copy_from(old, path);
        }
        changes::copy_node_affinity(rest.place("spec"), &old["spec"]);
    }
    if is_idle && context.gates.is_on(Gate::MutablePodResourcesForSuspendedJobs) {
        changes::copy_container_field(rest.place("spec"), &old["spec"], "resources");
        if !changes::is_same(&rest["spec"], &old["spec"]) {
            template.at("spec").invalid("field is immutable");
        }
    } else if !changes::is_same(&rest, old) {
        template.invalid("field is immutable");
    }
}

fn status_cell(job: &Value) -> &'static str {
    let conditions = true_conditions(job);
    let holds =
        |state: &&str| if *state == "Terminating" { job.has("metadata.deletionTimestamp") } else { conditions.contains(state) };
    ["Complete", "Failed", "Terminating", "Suspended", "FailureTarget", "SuccessCriteriaMet"]
        .into_iter()
        .find(holds)
        .unwrap_or("Running")
}

fn completions_cell(job: &Value) -> String {
    let succeeded = job.at("status.succeeded").int();
    match (job.at("spec.completions").as_i64(), job.at("spec.parallelism").int()) {
        (None, parallelism @ 2..) => format!("{succeeded}/1 of {parallelism}"),
        (completions, _) => format!("{succeeded}/{}", completions.unwrap_or(1)),
    }
}

fn duration_cell(job: &Value, now: Timestamp) -> String {
    let end = job.at("status.completionTime").time().unwrap_or(now);
    job["status"].get("startTime").map(|start| cells::since(start, end)).unwrap_or_default()
}
