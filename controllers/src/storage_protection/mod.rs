//! Removes the protecting finalizer from a deleted claim, volume or attributes class when nothing uses it.
//!
//! Invariant: a cache can only show that an object is in use. That it is unused, the API server must confirm.

pub mod attributes_classes;
pub mod claims;
mod finalizer;
pub mod volumes;
