//! Converts custom objects through the webhook of their CRD. All other conversions need no I/O, and are in
//! [`form`](crate::objects::form).
//!
//! Invariant: only requests call a webhook. The caches hold objects as they are stored, so a dead webhook cannot stop them.

mod cached;
mod converter;
mod events;
mod owners;

pub use self::{
    converter::{Conversions, Converter},
    events::UnconvertedEvents,
};
