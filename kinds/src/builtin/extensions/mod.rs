//! CustomResourceDefinition.

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![]
}
