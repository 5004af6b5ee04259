//! Admission webhooks and admission policies.

mod bindings;
mod matching;
mod policies;
mod webhooks;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    [webhooks::kinds(), policies::kinds(), bindings::kinds()].into_iter().flatten().collect()
}
