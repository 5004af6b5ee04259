//! resource.k8s.io: dynamic resource allocation.

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![]
}
