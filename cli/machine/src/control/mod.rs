//! The API with which administrators upgrade a machine, replace its authority, and read its logs.
//!
//! The machine's master and its node both serve it, on their usual ports. Neither restarts itself: it starts a process of its own
//! binary, which outlives it, makes the change, and takes it back if the services do not become ready ([`switch`]).

pub(crate) mod client;
pub(crate) mod messages;
pub(crate) mod report;
pub mod server;
pub mod switch;
