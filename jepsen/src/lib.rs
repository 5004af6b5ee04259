//! Breaks clusters of real processes on purpose, and checks what their clients saw. `trireme-jepsen` is the command line of this
//! crate.
//!
//! This crate owns test clusters ([`cluster`]), fault injection ([`nemeses`]), clients that work during faults ([`workloads`]),
//! the recorded [`history`], and the checks of it ([`checkers`], and [`watch`] for the nine properties of watches). It never uses
//! the code of other parts of Trireme, only their binaries, signals and APIs, and the names of fail points and planted bugs.
//! Start reading at [`run`]. [`crash`] is the test that kills masters at every fail point.
//!
//! A run consists of rounds. In each, `workloads` run while `nemeses` inject faults, chosen by a seed. When the round ends, the
//! pure `checkers` say whether the clients' `history` was possible if every promise was kept. They also compare it with all
//! changes that the store reports. `watch` checks nine properties of watches. `crash` is a separate test: a master dies at a fail
//! point while clients write, and comes back. Then every acknowledged write must be there, no failed one, and all members must
//! have the same data.
//!
//! - **Invariant**: this crate uses the binaries only through their command lines, signals and APIs. From the other crates it
//!   takes etcd's protocol, the names of fail points and planted bugs, and the command lines, files and certificates of a
//!   cluster's processes.
//! - **Invariant**: the released binary has no fail points.

#![forbid(unsafe_code)]

pub mod access;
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
pub mod wait;
pub mod watch;
pub mod workloads;
