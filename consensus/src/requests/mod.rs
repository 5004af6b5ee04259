//! The requests of clients: commands for the log, wherever the leader is, and linearizable reads.

pub mod admission;
pub mod command_budget;
pub mod forward;
pub mod leader_contact;
pub mod proposals;
pub mod proposer;
pub mod queue;
pub mod read;
pub mod read_index;
pub mod shared_call;
