//! Breaks clusters on purpose, and checks what their clients saw. `trireme-jepsen` is the command line of this crate.
//!
//! This crate owns test clusters ([`cluster`]), fault injection ([`nemeses`]), clients that work during faults ([`workloads`]),
//! the recorded [`history`], and the checks of it ([`checkers`], and [`watch`] for the nine properties of watches). A cluster consists
//! of real processes, or of [`simulated`] ones: `simulate` runs those from a seed, and `scenario` from a user's file.
//! Start reading at [`run`]. [`crash`] is the test that kills masters at every fail point.
//!
//! A run consists of rounds. In each, `workloads` run while `nemeses` inject faults, chosen by a seed. When the round ends, the
//! pure `checkers` say whether the clients' `history` was possible if every promise was kept. They also compare it with all
//! changes that the store reports. `watch` checks nine properties of watches. `crash` is a separate test: a master dies at a fail
//! point while clients write, and comes back. Then every acknowledged write must be there, no failed one, and all members must
//! have the same data.
//!
//! - **Invariant**: workloads, faults and checkers use a cluster only through its command lines, signals and APIs. Only `simulated`
//!   runs the product's code in this process.
//! - **Invariant**: the released binary has no fail points.

#![forbid(unsafe_code)]

pub mod access;
mod arguments;
mod capabilities;
mod changes;
pub mod checkers;
pub mod cli;
pub mod client;
pub mod cluster;
pub mod crash;
mod fault;
pub mod history;
pub mod nemeses;
pub mod report;
pub mod run;
mod scenario;
mod simulate;
pub mod simulated;
pub mod wait;
pub mod watch;
pub mod workloads;
