//! Keeps the EndpointSlices of each Service that has a selector.
//!
//! Watches Services, Pods, Nodes (for their zones) and EndpointSlices. Owns the slices that carry its name in the label
//! `endpointslice.kubernetes.io/managed-by`.

mod controller;
pub mod plan;
mod service_endpoints;
pub mod slice_writer;
mod zone_hints;

pub use controller::{NAME, start};
