//! What the controller of zones shares with the other controllers.

pub mod held_pods;
pub mod lost;
pub mod metrics;
pub mod moving;
