//! Why a step with a driver has failed, and whether it may have had an effect.

use std::{io, time::Duration};

use tokio::time::{Instant, timeout_at};
use tonic::{Code, Response, Status};
use trireme_controlloop::error::message;

/// A driver's text ends up in events and in the status of pods.
const MAX_MESSAGE_BYTES: usize = 1024;
/// For one request to the API server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DriverError {
    /// The step has had no effect.
    #[error("{0}")]
    Refused(String),
    /// The step may have had a part of its effect, or may still have it.
    #[error("{0}")]
    Uncertain(String),
    #[error("{call} of driver {driver} failed: rpc error: code = {code:?} desc = {message}")]
    Call { driver: String, call: &'static str, code: Code, message: String },
    /// The node has no room for another volume of the driver. The pod must go elsewhere.
    #[error("{0}")]
    AttachLimit(String),
}

impl DriverError {
    /// Whether nothing must be undone. The codes come from `isFinalError` in `pkg/volume/csi/csi_client.go`.
    pub fn is_final(&self) -> bool {
        match self {
            Self::Refused(_) | Self::AttachLimit(_) => true,
            Self::Uncertain(_) => false,
            Self::Call { code, .. } => !matches!(
                code,
                Code::Cancelled | Code::DeadlineExceeded | Code::Unavailable | Code::ResourceExhausted | Code::Aborted
            ),
        }
    }

    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Call { code, .. } => Some(*code),
            _ => None,
        }
    }
}

impl From<io::Error> for DriverError {
    fn from(error: io::Error) -> Self {
        Self::Uncertain(error.to_string())
    }
}

/// Cuts a driver's text to the length that the API accepts.
pub fn shortened(text: &str) -> String {
    if text.len() <= MAX_MESSAGE_BYTES {
        return text.to_owned();
    }
    format!("{}...", &text[..text.floor_char_boundary(MAX_MESSAGE_BYTES - 3)])
}

/// Waits for the response of a driver.
///
/// # Errors
/// With the names of the driver and of the call.
pub async fn response_of<T>(
    driver: &str,
    call: &'static str,
    timeout: Duration,
    response: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, DriverError> {
    let deadline = Instant::now() + timeout;
    let status = match timeout_at(deadline, response).await {
        Ok(Ok(response)) => return Ok(response.into_inner()),
        Ok(Err(status)) if Instant::now() < deadline => status,
        // tonic and the driver know the deadline too, and each has its own words for it.
        _ => Status::deadline_exceeded(format!("no response within {} s", timeout.as_secs())),
    };
    // tonic calls a connection that breaks `Unknown`, as if the driver had responded. Only a local error has a source.
    let code = if std::error::Error::source(&status).is_some() { Code::Unavailable } else { status.code() };
    Err(DriverError::Call { driver: driver.to_owned(), call, code, message: shortened(status.message()) })
}

/// Waits for the response of the API server. `action` completes "failed to".
///
/// # Errors
/// [`DriverError::Refused`].
pub async fn from_api<T>(action: &str, response: impl Future<Output = kube::Result<T>>) -> Result<T, DriverError> {
    let cause = match tokio::time::timeout(REQUEST_TIMEOUT, Box::pin(response)).await {
        Ok(Ok(reply)) => return Ok(reply),
        Ok(Err(error)) => message(&error),
        Err(_) => "the API server did not respond in time".to_owned(),
    };
    Err(DriverError::Refused(format!("failed to {action}: {cause}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_without_a_response_may_have_had_its_effect() {
        let silence = std::future::pending::<Result<Response<()>, Status>>();
        let error = response_of("disks", "NodeStageVolume", Duration::from_secs(120), silence).await.unwrap_err();
        let expected =
            "NodeStageVolume of driver disks failed: rpc error: code = DeadlineExceeded desc = no response within 120 s";
        assert_eq!((error.to_string().as_str(), error.is_final()), (expected, false));
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!(shortened("short"), "short");
        let cut = shortened(&"é".repeat(1 << 20));
        assert_eq!((cut.len(), cut.ends_with("é...")), (1023, true));
    }
}
