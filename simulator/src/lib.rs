//! Runs the processes of many machines on one thread, with simulated time, networks and disks. The same seed gives the same run.
//!
//! This crate owns the scheduler of those processes, the machines' clocks, and TCP between them. It knows nothing about Trireme or
//! Kubernetes: `trireme-jepsen` starts masters and nodes in it. Start at [`run`], which creates a [`World`] of [`Host`]s.
//! `docs/decisions/028-simulator.md` explains the design.
//!
//! Time passes in steps of one millisecond. In each step, the network delivers the packets that are due, and then each process runs
//! until all of its tasks wait. Computing takes no simulated time.
//!
//! - **Invariant**: nothing in a run depends on real time, real randomness or another thread. The program must contain
//!   [`intercept_libc!`], and a run that starts a thread fails.

#![deny(unsafe_code)]

mod host;
#[allow(unsafe_code)]
pub mod libc_calls;
mod network;
mod process;
mod scheduler;
#[cfg(test)]
mod tests;
mod world;

pub use self::{
    host::{Disk, Host},
    network::links::{Effect, Rule},
    process::{Launch, Output, Process},
    scheduler::{Finished, RunError, cpu_time, run},
    world::World,
};
