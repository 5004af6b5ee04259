//! The status of a job. Other controllers can manage jobs, so the server checks their life cycle (KEP-4368).

use std::collections::HashSet;

use serde_json::Value;
use trireme_schema::json::Json;

use super::indexes::{self, is_indexed};
use crate::{cells::true_conditions, registry::Context, validation::Field};

const COMPLETE: &str = "Complete";
const FAILED: &str = "Failed";
const WILL_COMPLETE: &str = "SuccessCriteriaMet";
const WILL_FAIL: &str = "FailureTarget";

pub fn validate(job: &Field, old: &Value, _: &Context) {
    counts(&job.at("status"), &old["status"], &job["spec"]);
    conditions(job, old);
    times(job, old);
    index_lists(&job.at("status"), &old["status"], &job["spec"]);
    if is_finished(job) {
        finished(job, old);
    }
}

fn is_finished(job: &Value) -> bool {
    true_conditions(job).iter().any(|condition| [COMPLETE, FAILED].contains(condition))
}

fn counts(status: &Field, old: &Value, spec: &Value) {
    status.all_non_negative(&["active", "succeeded", "failed", "ready", "terminating"]);
    let mut seen = HashSet::new();
    for uid in status.at("uncountedTerminatedPods").each_given(&["succeeded", "failed"]).flat_map(|list| list.each()) {
        if uid.is_zero() { uid.invalid("must not be empty") } else { uid.unique_in(&mut seen) }
    }
    if status["ready"].as_i64() > Some(status["active"].int()) {
        status.at("ready").invalid("cannot set more ready pods than active");
    }
    // A job that is scaled down forgets the indexes that it no longer has.
    let can_shrink = is_indexed(spec) && spec["completions"] == spec["parallelism"];
    for name in
        ["failed"].into_iter().chain((!can_shrink).then_some("succeeded")).filter(|name| status[name].int() < old[name].int())
    {
        status.at(name).invalid_value(status[name].int(), format!("cannot decrease the {name} counter"));
    }
}

fn conditions(job: &Field, old: &Value) {
    let now = true_conditions(job);
    let before = true_conditions(old);
    let refuse = |what: &str| job.at("status.conditions").invalid_without_value(format!("cannot {what}"));
    for success in [COMPLETE, WILL_COMPLETE].into_iter().filter(|success| now.contains(success)) {
        for failure in [FAILED, WILL_FAIL].into_iter().filter(|failure| now.contains(failure)) {
            refuse(&format!("set {success}=True and {failure}=true conditions"));
        }
    }
    if now.contains(FAILED) && !before.contains(FAILED) && !now.contains(WILL_FAIL) {
        refuse("set Failed=True condition without the FailureTarget=true condition");
    }
    if now.contains(COMPLETE) && !now.contains(WILL_COMPLETE) {
        refuse("set Complete=True condition without the SuccessCriteriaMet=true condition");
        if job.has("spec.successPolicy") {
            refuse("set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True");
        }
    }
    for removed in before.difference(&now) {
        match *removed {
            COMPLETE | FAILED | WILL_FAIL => refuse(&format!("disable the terminal {removed}=True condition")),
            WILL_COMPLETE => refuse("disable the SuccessCriteriaMet=True condition"),
            _ => {}
        }
    }
}

fn times(job: &Field, old: &Value) {
    let start = job.at("status.startTime");
    let end = job.at("status.completionTime");
    match (true_conditions(job).contains(COMPLETE), end.is_null()) {
        (false, false) => end.invalid("cannot set completionTime when there is no Complete=True condition"),
        (true, true) => end.missing("completionTime is required for Complete jobs"),
        _ => {}
    }
    if !end.is_null() && end.time() < start.time() {
        end.invalid("must be equal to or after `startTime`");
    }
    if !end.is_null() && old.has("status.completionTime") {
        job.immutable(old, &["status.completionTime"]);
    }
    let is_resumed = true_conditions(old).contains("Suspended")
        && job["status"]["conditions"].items().iter().any(|it| it["type"] == "Suspended" && it["status"] == "False");
    if old["status"].get("startTime").is_some_and(|old| old != start.value()) && !is_resumed && !job["spec"]["suspend"].flag() {
        start.invalid("field is immutable for unsuspended job once set");
    }
}

/// Unchanged lists are not checked, because `completions` can have shrunk.
fn index_lists(status: &Field, old: &Value, spec: &Value) {
    let lists = [
        ("completedIndexes", is_indexed(spec), "cannot set non-empty completedIndexes when non-indexed completion mode"),
        (
            "failedIndexes",
            spec.has("backoffLimitPerIndex"),
            "cannot set non-null failedIndexes when backoffLimitPerIndex is null",
        ),
    ];
    for (name, is_allowed, why_not) in lists.into_iter().filter(|(name, ..)| status.has(name) && status[name] != old[name]) {
        match indexes::parse(status[name].text(), spec["completions"].int()) {
            _ if !is_allowed => status.at(name).invalid(why_not),
            Err(why) => status.at(name).invalid(format!("error parsing {name}: {why}")),
            Ok(_) => {}
        }
    }
    let [completed, failed] = lists.map(|(name, ..)| indexes::parse(status[name].text(), i64::MAX).unwrap_or_default());
    if let Some(index) = indexes::first_common(&completed, &failed) {
        status.at("failedIndexes").invalid(format!("failedIndexes and completedIndexes overlap at index: {index}"));
    }
}

fn finished(job: &Field, old: &Value) {
    let status = job.at("status");
    for name in ["active", "terminating"].into_iter().filter(|name| status[name].int() > 0) {
        status.at(name).invalid(format!("{name}>0 is invalid for finished job"));
    }
    let never_starts = job["spec"]["suspend"].flag() && job["spec"]["completions"] == 0;
    if !status.has("startTime") && !never_starts && (!is_finished(old) || old.has("status.startTime")) {
        status.at("startTime").missing("startTime is required for finished job");
    }
    if !status["uncountedTerminatedPods"].is_zero() {
        status.at("uncountedTerminatedPods").invalid("must be empty for finished job");
    }
}
