//! Answers that several calls give.

use tonic::Status;

/// The consensus core does not answer.
pub fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("the consensus core has stopped: {error}"))
}

/// This member's disk has no space for entries or a snapshot.
pub fn no_space() -> Status {
    Status::resource_exhausted("no space left on the disk of this member")
}
