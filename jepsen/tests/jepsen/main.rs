//! The harness against real clusters.

mod crash;
mod run;
mod simulate;
