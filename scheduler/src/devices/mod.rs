//! Dynamic resource allocation. `view` has the classes, the claims, and the `inventory` of devices with their use. `demand` says
//! what one pod needs, `search` finds that on one node, and `allocation` turns the result into the claims' status.
//!
//! **Invariant:** a device counts as used from the moment the scheduler chooses it, until the write has certainly failed or the
//! watch shows a state of the claim that is not older than the write. Only a state from the watch frees a written allocation.

pub(crate) mod allocation;
pub(crate) mod budget;
mod capacity;
pub(crate) mod claims;
pub(crate) mod demand;
mod device;
pub mod error;
mod extended;
pub(crate) mod inventory;
pub(crate) mod pool;
pub(crate) mod request;
pub(crate) mod search;
mod selectors;
pub(crate) mod view;
pub mod writes;
