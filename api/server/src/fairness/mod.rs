//! Priority and fairness: a FlowSchema gives a request its priority level and its flow. `limits/seats/` has the queues.

pub mod defaults;
mod rules;
mod state;

pub use self::state::{Fairness, GROUP};
