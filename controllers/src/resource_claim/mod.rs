//! Creates the ResourceClaims of pods from their templates, and frees the devices of pods that have ended.
//!
//! Watches Pods, ResourceClaims and their templates. Owns the claims from templates, and `status.resourceClaimStatuses` of pods.
//! The scheduler allocates and reserves. This controller reserves only for pods that got their node in another way.
//!
//! Invariant: a pod that is only missing from a cache never loses its reservation.

mod controller;
mod generated;
mod plan;

#[cfg(test)]
mod tests;

pub use controller::{NAME, start};
