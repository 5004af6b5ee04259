//! Why the autoscaler cannot read or write a scale, or cannot use a metric. The texts appear in conditions and events.

use trireme_controlloop::{ControllerError, error::message};
use trireme_primitives::selector::SelectorError;

/// A request to the API server has failed.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error(transparent)]
    InvalidRequest(#[from] http::Error),
    #[error("{}", message(.0))]
    Api(kube::Error),
    #[error(transparent)]
    Discovery(Box<ControllerError>),
    #[error("no matches for kind {kind:?} in group {group:?}")]
    UnknownKind { kind: String, group: String },
    #[error("the object has been modified")]
    Conflict,
}

/// A metric yields no replica count.
#[derive(Debug, thiserror::Error)]
pub enum MetricError {
    /// The object that the metric describes has no known resource.
    #[error(transparent)]
    DescribedObject(RequestError),
    #[error(transparent)]
    InvalidSelector(#[from] SelectorError),
    #[error("unable to fetch metrics from {api} metrics API: {cause}")]
    Fetch { api: &'static str, cause: RequestError },
    #[error("no metrics returned from {api} metrics API")]
    EmptyResponse { api: &'static str },
    #[error("unable to get metrics for resource {resource}: {cause}")]
    Resource { resource: String, cause: Box<MetricError> },
    #[error("the value is not a quantity")]
    NotAQuantity,
    #[error("the other metrics took too long")]
    TimedOut,
    #[error("no pods returned by selector while calculating replica count")]
    NoPods,
    #[error("did not receive metrics for targeted pods (pods might be unready)")]
    NoMeasuredPods,
    #[error("no metrics returned matched known pods")]
    NothingRequested,
    #[error("missing request for {resource} in container {container} of Pod {pod}")]
    MissingRequest { resource: String, container: String, pod: String },
    #[error("container {container} not found in Pod {pod}")]
    UnknownContainer { container: String, pod: String },
    #[error("neither a value target nor an average value target was set")]
    NoTarget,
}
