//! admissionregistration.k8s.io: webhooks and admission policies.

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![]
}
