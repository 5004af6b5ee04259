//! Creates the Jobs of a CronJob at the times of its schedule, and deletes old ones.
//!
//! Watches CronJobs and Jobs. Owns the Jobs with its controller reference, and the CronJob's status. The name of a Job has its
//! scheduled minute, so a repeated attempt creates no second one.

mod controller;
mod plan;
#[cfg(test)]
mod tests;
mod timetable;

pub use controller::{NAME, start};
