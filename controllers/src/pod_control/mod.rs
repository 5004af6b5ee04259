//! What all controllers that own pods share: finding their pods, creating and deleting them without duplicates although the cache
//! lags behind, and counting them.

mod control;
mod counts;
mod owner;
pub mod revision_history;
mod template;
mod writes;

#[cfg(test)]
pub mod testing;

pub use control::PodControl;
pub use counts::{next_availability, non_zero, status_count};
pub use owner::{PodOwner, PodWrite};
pub use template::pod_from_template;
pub use writes::{BURST_PODS, PodWriteError, slow_start};
