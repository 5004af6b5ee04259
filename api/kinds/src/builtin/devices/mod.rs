//! Dynamic resource allocation: drivers publish devices in slices, and pods claim them by class.

mod capacity;
mod claim;
mod claim_status;
mod class;
mod pool_status;
mod shared;
mod slice;
mod taints;

use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![claim::kind(), claim::template(), class::kind(), pool_status::kind(), slice::kind(), taints::rule()]
}
