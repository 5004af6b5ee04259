//! Kubernetes' standard conditions, in the status of a kind that a control loop owns.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// What a condition is to say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub holds: bool,
    pub reason: &'static str,
    pub message: String,
}

impl Finding {
    pub fn holds(reason: &'static str, message: impl Into<String>) -> Self {
        Self { holds: true, reason, message: message.into() }
    }

    pub fn fails(reason: &'static str, message: impl Into<String>) -> Self {
        Self { holds: false, reason, message: message.into() }
    }
}

pub fn find<'a>(conditions: &'a [Condition], type_: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == type_)
}

/// Adds or replaces the condition of a type. Its time changes only with its status. Returns whether anything has changed.
pub fn set(conditions: &mut Vec<Condition>, type_: &str, finding: &Finding, now: Timestamp) -> bool {
    let status = if finding.holds { "True" } else { "False" };
    let unchanged = find(conditions, type_).filter(|old| old.status == status);
    let new = Condition {
        type_: type_.to_owned(),
        status: status.to_owned(),
        reason: finding.reason.to_owned(),
        message: finding.message.clone(),
        last_transition_time: unchanged.map_or(Time(now), |old| old.last_transition_time.clone()),
        observed_generation: None,
    };
    match conditions.iter_mut().find(|old| old.type_ == type_) {
        Some(old) if *old == new => return false,
        Some(old) => *old = new,
        None => conditions.push(new),
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_changes_only_with_the_status() {
        let mut conditions = Vec::new();
        let mut set_at = |second, finding: Finding| {
            let has_changed = set(&mut conditions, "Ready", &finding, Timestamp::constant(second, 0));
            (has_changed, conditions[0].last_transition_time.0.as_second(), conditions.len())
        };
        assert_eq!(set_at(1, Finding::fails("Failed", "a")), (true, 1, 1));
        assert_eq!(set_at(2, Finding::fails("Failed", "a")), (false, 1, 1));
        assert_eq!(set_at(3, Finding::fails("Failed", "b")), (true, 1, 1));
        assert_eq!(set_at(4, Finding::holds("Works", "")), (true, 4, 1));
    }
}
