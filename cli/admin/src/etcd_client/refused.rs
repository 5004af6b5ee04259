//! A master's refusal as an error that commands can match on and people can read.

use std::fmt;

use tonic::{Code, Status};
use trireme_etcd::{EtcdError, REASON};

/// A master refused a request.
#[derive(Debug)]
pub struct Refused {
    /// The named error, if it is one that commands handle.
    pub error: Option<EtcdError>,
    /// What the user reads: Trireme's full reason if the response has one, else etcd's words.
    reason: String,
}

impl From<&Status> for Refused {
    fn from(status: &Status) -> Self {
        let message = status.message();
        let reason = status.metadata().get(REASON).and_then(|reason| reason.to_str().ok());
        let reason = reason.unwrap_or_else(|| message.strip_prefix("etcdserver: ").unwrap_or(message)).to_owned();
        Self { error: EtcdError::from_status(status), reason }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for Refused {}

/// Whether another master may be able to answer: this one has no leader, or the connection to it failed.
pub fn should_try_next_master(status: &Status) -> bool {
    let is_unavailable = matches!(status.code(), Code::Unavailable | Code::Cancelled | Code::Unknown);
    is_unavailable && (status.metadata().get(REASON).is_none() || EtcdError::from_status(status) == Some(EtcdError::NoLeader))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(error: EtcdError, reason: &str) -> Status {
        let mut status = Status::from(error);
        status.metadata_mut().insert(REASON, reason.parse().unwrap());
        status
    }

    #[test]
    fn only_a_master_without_a_leader_or_connection_is_passed_over() {
        assert!(should_try_next_master(&Status::unavailable("connection refused")));
        assert!(should_try_next_master(&EtcdError::Unhealthy.into()));
        assert!(should_try_next_master(&status(EtcdError::NoLeader, "no leader could be reached: none is known")));
        assert!(!should_try_next_master(&status(EtcdError::Unhealthy, "a2 does not answer")));
        assert!(!should_try_next_master(&EtcdError::MemberNotLearner.into()));
    }

    #[test]
    fn the_full_reason_is_shown_and_the_error_can_be_matched() {
        let unhealthy = Refused::from(&status(EtcdError::Unhealthy, "a2 does not answer"));
        assert_eq!((unhealthy.to_string().as_str(), unhealthy.error), ("a2 does not answer", Some(EtcdError::Unhealthy)));
        let voter = Refused::from(&Status::from(EtcdError::MemberNotLearner));
        assert_eq!(format!("etcdserver: {voter}"), EtcdError::MemberNotLearner.to_string());
        assert_eq!(voter.error, Some(EtcdError::MemberNotLearner));
    }
}
