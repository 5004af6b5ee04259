//! Converts errors of the store to a `Status`. All of them are converted here.

use trireme_kinds::status::{Cause, Details, Status};
use trireme_storage::{model::Revision, planted_bug, store::StoreError};

pub fn status_of(error: &StoreError) -> Status {
    match error {
        StoreError::Compacted { requested, compacted } => {
            Status::expired(format!("The resourceVersion for the provided request is too old: {requested} ({compacted})."))
        }
        StoreError::FutureRevision { requested, current } => too_large_resource_version(*requested, *current),
        StoreError::Unavailable(_) => retryable(Status::unavailable(error.to_string())),
        // Another master has correct data.
        StoreError::Diverged(_) => retryable(Status::unavailable(error.to_string())),
        // Only the leader's control loops are fenced, and the one that sent this is about to stop.
        StoreError::Fenced { .. } => Status::unavailable(error.to_string()),
        StoreError::Unknown(_) if planted_bug!("unknown/retry-after") => retryable(Status::timeout(error.to_string())),
        // Not retryable: client-go repeats any request whose response has `Retry-After`, so the write could happen twice.
        StoreError::Unknown(_) => {
            Status::timeout(format!("The request did not complete in time; it may or may not have been carried out: {error}"))
        }
        StoreError::Busy => Status::too_many_requests(error.to_string(), 1),
        StoreError::NoSpace | StoreError::SizeLimit { .. } => Status::no_space(error.to_string()),
        StoreError::InvalidTransaction(_)
        | StoreError::LeaseNotFound(_)
        | StoreError::LeaseExists(_)
        | StoreError::KeyNotFound
        | StoreError::DuplicateKey
        | StoreError::Failed(_) => Status::internal(format!("Internal error occurred: {error}")),
    }
}

/// A resourceVersion that this server has not reached (`k8s.io/apiserver/pkg/storage.NewTooLargeResourceVersionError`).
pub fn too_large_resource_version(requested: Revision, current: Revision) -> Status {
    let mut status = retryable(Status::timeout(format!("Timeout: Too large resource version: {requested}, current: {current}")));
    if let Some(details) = &mut status.details {
        details.causes.push(Cause {
            reason: "ResourceVersionTooLarge".to_owned(),
            message: "Too large resource version".to_owned(),
            field: String::new(),
        });
    }
    status
}

fn retryable(mut status: Status) -> Status {
    status.details = Some(Details { retry_after_seconds: Some(1), ..Details::default() });
    status
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_that_did_not_happen_invites_a_retry() {
        let response = |error: StoreError| {
            let status = status_of(&error);
            (status.code, status.details.and_then(|details| details.retry_after_seconds))
        };
        assert_eq!(response(StoreError::Unknown("the leader changed".into())), (504, None));
        assert_eq!(response(StoreError::Unavailable("no leader".into())), (503, Some(1)));
        assert_eq!(response(StoreError::Busy), (429, Some(1)));
    }
}
