//! Services, endpoints and the group networking.k8s.io.

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![]
}
