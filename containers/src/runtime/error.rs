//! Why a call of the runtime failed.

use std::{fmt::Display, io, path::Path, time::Duration};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageFailure {
    InvalidName,
    RegistryUnavailable,
    /// Any other cause.
    Pull,
}

/// Each message is complete, as events show it alone. So no error has a `source`, which a chain would print a second time.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    #[error("{what} not found: {id}")]
    NotFound { what: &'static str, id: String },
    /// The image is missing and cannot be pulled.
    #[error("{message}")]
    Image { reason: ImageFailure, message: String },
    /// The container could not be created or started, because of a missing command or a bad mount for example. The waiting reason
    /// is `CreateContainerError` or `RunContainerError`.
    #[error("{0}")]
    Container(String),
    #[error("the pod's network could not be set up: {0}")]
    Network(String),
    #[error("{0} did not respond within {1:?}")]
    Timeout(&'static str, Duration),
    #[error("the runtime is unavailable: {0}")]
    Unavailable(String),
    #[error("{context}: {cause}")]
    Io { context: String, cause: io::Error },
}

impl RuntimeError {
    /// A [`RuntimeError::Container`] with the message of `cause`.
    pub(crate) fn container(cause: impl Display) -> RuntimeError {
        RuntimeError::Container(cause.to_string())
    }

    /// Adds what failed to an I/O error. `action` follows "failed to".
    pub(crate) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> RuntimeError {
        let context = format!("failed to {}", action.into());
        move |cause| RuntimeError::Io { context, cause }
    }

    /// Like [`RuntimeError::io`], for an action on a path.
    pub(crate) fn io_at(action: &str, path: &Path) -> impl FnOnce(io::Error) -> RuntimeError {
        RuntimeError::io(format!("{action} {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;

    use super::*;
    use crate::network::NetworkError;

    #[test]
    fn a_chain_of_errors_has_the_cause_once() {
        let cause = || io::Error::other("the disk is full");
        let errors: [Box<dyn Error>; 2] =
            [RuntimeError::io("write")(cause()).into(), NetworkError::io("failed to write")(cause()).into()];
        for error in errors {
            assert_eq!(error.to_string(), "failed to write: the disk is full");
            assert!(error.source().is_none());
        }
    }
}
