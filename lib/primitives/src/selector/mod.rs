//! Label selectors and field selectors.

mod field;
mod label;
mod parse;
mod requirement;

pub use field::{FieldRequirement, FieldSelector};
pub use label::LabelSelector;
pub use requirement::{Labels, Operator, Requirement};

/// The maximum number of conditions in the selector of a request. Each object in a list and each event of a watch is compared
/// with all of them.
const REQUIREMENTS_LIMIT: usize = 250;

fn check_count(requirements: usize) -> Result<(), SelectorError> {
    if requirements <= REQUIREMENTS_LIMIT {
        return Ok(());
    }
    Err(SelectorError(format!("the selector has more than {REQUIREMENTS_LIMIT} requirements")))
}

/// Has the message of Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SelectorError(pub String);
