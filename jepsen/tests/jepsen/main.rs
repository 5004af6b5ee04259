//! The harness against real clusters.

mod crash;
mod outages;
mod run;
mod simulate;
