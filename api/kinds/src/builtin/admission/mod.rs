//! Admission webhooks and admission policies.

mod bindings;
pub mod expressions;
mod matching;
mod policies;
pub mod type_checking;
mod webhooks;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    [webhooks::kinds(), policies::kinds(), bindings::kinds()].into_iter().flatten().collect()
}
