//! Keeps an Endpoints object for each Service that has a selector.
//!
//! Watches Services, Pods and Endpoints. Owns the Endpoints of Services with a selector. Users manage the Endpoints of other
//! Services.

pub mod backends;
mod controller;
pub mod selected_pods;
pub mod subsets;
pub mod unreachable;

pub use controller::{NAME, start};
