//! The response of an authorizer.

use trireme_kinds::status::Status;

use super::rbac::Grant;

#[derive(Clone, Debug)]
pub enum Decision {
    Allow(Reason),
    /// Refuses, and no later authorizer is asked.
    Deny(String),
    /// Leaves the decision to the next authorizer. After the last one, it is a refusal.
    NoOpinion(String),
    /// No decision was possible. The client gets this error.
    Failed(Status),
}

/// Why a request is allowed. Most requests never need it as a text.
#[derive(Clone, Debug)]
pub enum Reason {
    Text(String),
    Rbac(Grant),
}

impl Decision {
    pub const ALLOW: Self = Self::Allow(Reason::Text(String::new()));

    pub fn is_allowed(&self) -> bool {
        matches!(self, Self::Allow(_))
    }

    /// Can be empty.
    pub fn reason(&self) -> String {
        match self {
            Self::Allow(Reason::Rbac(grant)) => format!("RBAC: allowed by {grant}"),
            Self::Allow(Reason::Text(text)) | Self::Deny(text) | Self::NoOpinion(text) => text.clone(),
            Self::Failed(_) => "internal error".to_owned(),
        }
    }

    /// Asks the next authorizer if this one has no opinion. If neither has one, both reasons are kept.
    pub fn or_else(self, next: impl FnOnce() -> Self) -> Self {
        let Self::NoOpinion(first) = self else { return self };
        match next() {
            Self::NoOpinion(second) if !first.is_empty() => Self::NoOpinion(format!("{first}\n{second}").trim_end().to_owned()),
            decision => decision,
        }
    }

    /// # Errors
    /// What `forbidden` makes of the reason for a refusal, or the error that prevented a decision.
    pub fn into_result(self, forbidden: impl FnOnce(&str) -> Status) -> Result<(), Status> {
        match self {
            Self::Allow(_) => Ok(()),
            Self::Deny(why) | Self::NoOpinion(why) => Err(forbidden(&why)),
            Self::Failed(status) => Err(status),
        }
    }
}
