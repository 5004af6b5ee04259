//! The audit log. A [`Trail`] follows one request, and gives an event for each of its stages to the backends.
//!
//! Invariant: no request waits for a backend, and every event that is lost while the server runs is counted.

mod auditor;
mod event;
mod log_file;
mod policy;
mod queue;
mod response;
mod trail;
mod webhook;

pub use auditor::Auditor;
pub use log_file::AuditLogSettings;
pub use trail::{Audit, Trail};
