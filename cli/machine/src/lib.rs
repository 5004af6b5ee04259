//! The life of a real machine in a cluster: `trireme init` and `join`, upgrades, recovery, and `reset`.
//!
//! This crate owns the machine's settings, units and binary, the [`commands`] that change them, and the two small APIs that those
//! commands call: [`joining`] on masters, and [`control`] on masters and nodes. It knows nothing about objects and pods. Start at
//! `commands/join.rs`.
//!
//! - **Invariant**: a machine that fails to start after a change goes back to its earlier binary without the help of another one.
//! - **Invariant**: a master's data are only deleted when its cluster lives on without it, when a snapshot of them is saved, or when
//!   the user insists.

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod binary;
mod checks;
mod cluster;
pub mod commands;
pub mod control;
pub mod description;
mod https;
pub mod joining;
pub mod known_masters;
pub mod master_data;
mod node_data;
pub mod readiness;
pub mod services;
mod settings;
pub mod snapshots;

pub use binary::is_upgrade_pending;
pub use settings::SettingNames;
