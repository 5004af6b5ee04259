//! Matches a request with a FlowSchema, which gives it a priority level and a flow. `fairness/` has the queues.

pub mod defaults;
mod rules;
mod state;

pub use self::state::{FlowSchemas, GROUP};
