//! The Pod Security Standards (KEP-2579): which rules a namespace has, and which of them a pod breaks. The plug-ins are
//! [`pods`] and [`namespaces`].

mod checks;
mod config;
pub mod namespaces;
mod pod;
pub mod pods;
mod policy;

pub use checks::violations;
pub use config::PodSecurityConfig;
pub use pod::containers;
pub use policy::{LABEL_PREFIX, Policy, Standard};
