//! The table in the form in which requests look it up.

mod host;
mod listener;
mod router;
mod rule;
mod sources;
mod steps;

pub use listener::Listener;
pub use router::{Router, Tables};
pub use rule::{Backend, Balance, Rule};
pub use sources::{Metrics, SourceState};
pub use steps::{AuthRequest, CompiledFilter, Destination, ErrorPages, ExternalAuth, Text, status};
