//! Roles, certificates and reviews.

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![]
}
