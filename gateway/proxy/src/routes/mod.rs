//! The table in the form in which requests look it up.

mod host;
mod router;
mod rule;
mod sources;

pub use router::{Listener, Router, Tables};
pub use rule::{Backend, Rule, Step};
pub use sources::{Metrics, SourceState};
