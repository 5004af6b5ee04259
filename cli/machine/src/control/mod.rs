//! The protocol with which administrators upgrade a machine, change its settings, replace its CA, and read its logs.
//!
//! [`crate::changes`] is the machine's side.

pub(crate) mod client;
pub(crate) mod lock;
pub(crate) mod messages;
