//! The conditions of a Job.

use jiff::Timestamp;
use k8s_openapi::{
    api::batch::v1::{Job, JobCondition, JobStatus},
    apimachinery::pkg::apis::meta::v1::Time,
};

pub const COMPLETE: &str = "Complete";
pub const FAILED: &str = "Failed";
/// The Job becomes `Complete` when its last pod has ended.
pub const SUCCESS_CRITERIA_MET: &str = "SuccessCriteriaMet";
/// The Job becomes `Failed` when its last pod has ended.
pub const FAILURE_TARGET: &str = "FailureTarget";
pub const SUSPENDED: &str = "Suspended";

pub fn find_true<'a>(status: &'a JobStatus, type_: &str) -> Option<&'a JobCondition> {
    status.conditions.iter().flatten().find(|condition| condition.type_ == type_ && condition.status == "True")
}

/// `Complete` or `Failed`, if the Job has finished.
pub fn terminal_condition(job: &Job) -> Option<&JobCondition> {
    [COMPLETE, FAILED].into_iter().find_map(|type_| find_true(job.status.as_ref()?, type_))
}

/// Adds a condition, or replaces the one of its type.
pub fn set(status: &mut JobStatus, type_: &str, [value, reason, message]: [&str; 3], now: Timestamp) {
    let conditions = status.conditions.get_or_insert_default();
    conditions.retain(|condition| condition.type_ != type_);
    conditions.push(JobCondition {
        type_: type_.to_owned(),
        status: value.to_owned(),
        reason: Some(reason.to_owned()),
        message: Some(message.to_owned()),
        last_probe_time: Some(Time(now)),
        last_transition_time: Some(Time(now)),
    });
}
