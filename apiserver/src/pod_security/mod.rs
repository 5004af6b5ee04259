//! The Pod Security Standards (KEP-2579): which rules a namespace has, and which of them a pod breaks. No I/O.

mod checks;
mod config;
mod pod;
mod policy;

pub use checks::violations;
pub use config::PodSecurityConfig;
pub use pod::containers;
pub use policy::{LABEL_PREFIX, Policy, Standard};
