//! The kinds of the core group, except for those of pods, networking and storage.

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![]
}
