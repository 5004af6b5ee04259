//! How a machine changes itself, when a command or a master asks for it.
//!
//! The machine's master and its node both serve the API for that, on their usual ports. Neither restarts itself: it starts a process
//! of its own binary, which outlives it, makes the change, and takes it back if the services do not become ready ([`switch`]).

pub(crate) mod reconfigure;
pub(crate) mod report;
pub mod server;
pub mod switch;
