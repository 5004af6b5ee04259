//! The two controllers of bootstrap tokens. They run only where the masters accept such tokens.

pub mod cleaner;
mod secrets;
pub mod signer;
