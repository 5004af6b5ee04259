//! What a process needs from its operating system, and what a simulator must replace: sockets, threads for blocking work, and facts
//! about the machine.
//!
//! A thread uses the real system until [`replace_machine`] gives it a [`Machine`]. Callers cannot tell the difference. Time and
//! random numbers need no replacement here, because the simulator intercepts the C library's functions for them. Start at
//! [`Machine`].
//!
//! - **Invariant**: only this crate and `trireme_transport::tcp` ask whether the machine was replaced.

#![forbid(unsafe_code)]

pub mod allocations;
mod blocking;
mod facts;
mod machine;
pub mod thread;

pub use self::{
    blocking::{block_on_another_thread, spawn_blocking},
    facts::{cpu_count, read_system_file},
    machine::{Connection, Listener, Machine, replace_machine, replaced_machine},
};
