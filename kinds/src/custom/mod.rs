//! Custom resources.

use serde_json::Value;

use crate::registry::Versions;

/// The resources that a stored CustomResourceDefinition defines; `None` until it is established.
pub fn versions(_definition: &Value) -> Option<Versions> {
    None
}
