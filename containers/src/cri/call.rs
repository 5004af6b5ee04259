//! Time limits and errors of calls to the runtime.

use std::time::Duration;

use tonic::{Code, Request, Status};

use crate::runtime::RuntimeError;

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

pub fn with_timeout<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}

/// The result of a removal. A missing object counts as removed. `timeout` is the call's timeout.
pub fn ignore_not_found<T>(result: Result<T, Status>, timeout: Duration) -> Result<(), RuntimeError> {
    match result {
        Ok(_) => Ok(()),
        Err(status) if status.code() == Code::NotFound => Ok(()),
        Err(status) => Err(failed("runtime", timeout)(status)),
    }
}

/// Converts the error of a call about `what`. `timeout` is the call's timeout.
pub fn failed(what: &'static str, timeout: Duration) -> impl FnOnce(Status) -> RuntimeError {
    move |status| match status.code() {
        Code::NotFound => RuntimeError::NotFound { what, id: status.message().to_owned() },
        Code::Unavailable => RuntimeError::Unavailable(status.message().to_owned()),
        Code::DeadlineExceeded | Code::Cancelled => RuntimeError::Timeout("the container runtime", timeout),
        _ => RuntimeError::Container(status.message().to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_error_has_the_time_limit_of_its_call() {
        let error = failed("sandbox", Duration::from_secs(240))(Status::deadline_exceeded("too late"));
        assert_eq!(error.to_string(), "the container runtime did not respond within 240s");
    }
}
