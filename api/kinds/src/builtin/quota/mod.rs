//! LimitRange and ResourceQuota: the two kinds, and the arithmetic with which admission enforces them.

pub mod accounting;
pub mod extended;
mod limit_range;
pub mod limits;
mod resource_quota;
mod scopes;
pub mod usage;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![limit_range::kind(), resource_quota::kind()]
}
