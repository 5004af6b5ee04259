//! The kinds that run, scale and protect sets of pods.

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![]
}
