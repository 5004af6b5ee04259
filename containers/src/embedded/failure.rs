//! Why a container or a command did not start. Users read the text in the pod's status.

use std::{fmt::Display, io};

use nix::errno::Errno;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(pub String);

impl From<String> for Failure {
    fn from(message: String) -> Failure {
        Failure(message)
    }
}

pub trait FailureContext<T> {
    /// Names the step that failed. `action` follows "failed to".
    fn step(self, action: impl Display) -> Result<T, Failure>;
}

impl<T, E: Into<io::Error>> FailureContext<T> for Result<T, E> {
    fn step(self, action: impl Display) -> Result<T, Failure> {
        self.map_err(|error| Failure(format!("failed to {action}: {}", describe(&error.into()))))
    }
}

/// The system's error as Go programs print it, since people search for those words.
pub fn describe(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(number) => Errno::from_raw(number).desc().to_lowercase(),
        None => error.to_string(),
    }
}
