//! The error type of control loops, and functions that classify API errors.

/// Why an object could not be reconciled. The work queue retries it with back-off.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    /// A request to the API server failed.
    #[error("{action}: {source}")]
    Api {
        /// What was being done, with the object's name.
        action: String,
        #[source]
        source: kube::Error,
    },
    /// An object could not be encoded or decoded.
    #[error("{action}: {source}")]
    Encoding {
        action: String,
        #[source]
        source: serde_json::Error,
    },
    /// A precondition is not met yet.
    #[error("{0}")]
    NotReady(String),
}

impl ControllerError {
    /// See [`is_conflict`].
    pub fn is_conflict(&self) -> bool {
        matches!(self, ControllerError::Api { source, .. } if is_conflict(source))
    }
}

/// Adds the action that failed to an error.
pub trait Doing<T> {
    fn doing(self, action: impl FnOnce() -> String) -> Result<T, ControllerError>;
}

impl<T> Doing<T> for Result<T, kube::Error> {
    fn doing(self, action: impl FnOnce() -> String) -> Result<T, ControllerError> {
        self.map_err(|source| ControllerError::Api { action: action(), source })
    }
}

impl<T> Doing<T> for Result<T, serde_json::Error> {
    fn doing(self, action: impl FnOnce() -> String) -> Result<T, ControllerError> {
        self.map_err(|source| ControllerError::Encoding { action: action(), source })
    }
}

/// The object does not exist (404).
pub fn is_not_found(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.is_not_found())
}

/// An object with this name exists (409 `AlreadyExists`).
pub fn is_already_exists(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.is_already_exists())
}

/// The object has changed since it was read, or a precondition does not hold (409 `Conflict`). A patch with the UID of an
/// object that has been replaced counts, too, although its response is 422.
pub fn is_conflict(error: &kube::Error) -> bool {
    let kube::Error::Api(status) = error else { return false };
    let is_replaced = status.details.iter().flat_map(|details| &details.causes).any(|cause| cause.field == "metadata.uid");
    is_replaced || !status.is_already_exists() && status.is_conflict()
}

/// The object is invalid (422).
pub fn is_invalid(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.is_invalid() || status.code == 422)
}

/// The resource does not support the verb (405).
pub fn is_method_not_allowed(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 405)
}

/// The namespace is being deleted and accepts no new objects (403 with the cause `NamespaceTerminating`).
pub fn is_namespace_terminating(error: &kube::Error) -> bool {
    let kube::Error::Api(status) = error else { return false };
    status.is_forbidden()
        && status
            .details
            .as_ref()
            .is_some_and(|details| details.causes.iter().any(|cause| cause.reason == "NamespaceTerminating"))
}

/// The text of an error for events and conditions. As in Kubernetes, it is the message of the API server, if there is one.
pub fn message(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => other.to_string(),
    }
}
