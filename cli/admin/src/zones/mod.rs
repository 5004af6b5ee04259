//! The commands for zones. They use the Kubernetes API of the local cluster, or of any other one.

mod check;
pub mod drill;
mod drill_report;

pub use check::{ZonesArgs, run};
