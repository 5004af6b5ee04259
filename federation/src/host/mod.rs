//! The loops that work on the host's objects.

mod division;
pub mod placements;
pub mod planner;
pub mod reports;
mod results;
