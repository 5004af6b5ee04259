//! Copies the Endpoints that users manage to EndpointSlices, which is what nodes and cluster DNS read.
//!
//! Watches Endpoints, Services and EndpointSlices. Mirrors the Endpoints of Services without a selector, unless they have the
//! label `endpointslice.kubernetes.io/skip-mirror`. Owns the slices that carry its name in the label
//! `endpointslice.kubernetes.io/managed-by`.

mod controller;
mod mirrored;

pub use controller::{NAME, start};
