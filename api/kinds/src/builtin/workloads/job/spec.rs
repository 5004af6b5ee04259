//! The spec of a job, without its selector.

use trireme_schema::json::Json;

use super::{indexes::is_indexed, policies};
use crate::{
    builtin::pod::{template, warnings},
    registry::Context,
    validation::Field,
};

const COUNTS: &[&str] = &[
    "parallelism",
    "completions",
    "activeDeadlineSeconds",
    "backoffLimit",
    "ttlSecondsAfterFinished",
    "backoffLimitPerIndex",
    "maxFailedIndexes",
];
/// These limits keep the lists of indexes in the status small enough to store.
const INDEXES_LIMIT: i64 = 100_000;
const LARGE_JOB_INDEXES_LIMIT: i64 = 10_000;

pub fn validate(spec: &Field, context: &Context) {
    spec.all_non_negative(COUNTS);
    if spec.has("maxFailedIndexes") && !spec.has("backoffLimitPerIndex") {
        spec.at("backoffLimitPerIndex").missing("when maxFailedIndexes is specified");
    }
    if let Some(controller) = spec.given("managedBy") {
        controller.domain_prefixed_path();
        controller.max_bytes(63);
    }
    spec.at("completionMode").optional_one_of(&["NonIndexed", "Indexed"]);
    if is_indexed(spec) {
        validate_indexed(spec);
        policies::validate_success(spec);
    } else {
        for field in spec.each_given(&["backoffLimitPerIndex", "maxFailedIndexes", "successPolicy"]) {
            field.invalid("requires indexed completion mode");
        }
    }
    policies::validate_failure(spec);
    let has_failure_policy = spec.has("podFailurePolicy");
    spec.at("podReplacementPolicy").optional_one_of(if has_failure_policy {
        &["Failed"]
    } else {
        &["Failed", "TerminatingOrFailed"]
    });
    template::validate(&spec.at("template"), context);
    let restart = spec.at("template.spec.restartPolicy");
    match restart.text() {
        // This is the default, so the client has probably named none.
        "Always" => restart.missing(r#"valid values: "OnFailure", "Never""#),
        "OnFailure" if has_failure_policy => restart.invalid(r#"only "Never" is supported when podFailurePolicy is specified"#),
        _ => restart.one_of(&["OnFailure", "Never"]),
    }
    warnings::about_content(&spec.at("template"));
}

fn validate_indexed(spec: &Field) {
    let [completions, parallelism, failures] = ["completions", "parallelism", "maxFailedIndexes"].map(|name| spec.at(name));
    if completions.is_null() {
        completions.missing("when completion mode is Indexed");
    } else if failures.as_i64() > completions.as_i64() {
        failures.invalid("must be less than or equal to completions");
    }
    validate_at_most(&parallelism, INDEXES_LIMIT, " when completion mode is Indexed");
    validate_at_most(&failures, INDEXES_LIMIT, "");
    if completions.int() <= INDEXES_LIMIT {
        return;
    }
    if spec.has("backoffLimitPerIndex") {
        if failures.is_null() {
            failures.missing(format!("must be specified when completions is above {INDEXES_LIMIT}"));
        }
        let when = format!(" when completions are above {INDEXES_LIMIT} and used with backoff limit per index");
        for count in [parallelism, failures].iter() {
            validate_at_most(count, LARGE_JOB_INDEXES_LIMIT, &when);
        }
    } else if parallelism.int() > LARGE_JOB_INDEXES_LIMIT {
        spec.warn(
            "In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes might \
             not be able to track completedIndexes when a big number of indexes fail",
        );
    }
}

fn validate_at_most(count: &Field, limit: i64, when: &str) {
    if count.int() > limit {
        count.invalid(format!("must be less than or equal to {limit}{when}"));
    }
}
