//! The Node object: registration, heartbeats and conditions.

pub mod lease;
pub mod object;
pub mod reporter;
pub mod shutdown;
pub mod usage_report;
