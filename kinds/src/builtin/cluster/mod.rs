//! Kinds that configure the control plane itself.

mod lease;
mod priority_class;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![lease::kind(), priority_class::kind()]
}
