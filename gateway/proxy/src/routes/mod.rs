//! The table in the form in which requests look it up.

mod compiled_filters;
mod host;
mod listener;
mod router;
mod rule;
mod sources;

pub use compiled_filters::{AuthRequest, CompiledFilter, Destination, ErrorPages, ExternalAuth, Text, status};
pub use listener::Listener;
pub use router::{Router, Tables};
pub use rule::{Backend, Balance, Rule};
pub use sources::{Metrics, SourceState};
