//! Chooses a node for each pod, as Kubernetes' default scheduler does. The crate owns the decisions and the writes that follow
//! from them, and never knows how nodes run pods. [`scheduler_core`] and everything below it work without I/O and without a
//! clock: updates of objects in, actions out. Only [`driver`] and `writer` talk to the API server. Start reading at [`schedule`],
//! which decides for one pod, then at [`plugins`], which have the rules, and at [`ranking`], which makes them fast.

#![forbid(unsafe_code)]

pub mod action;
pub mod budgets;
pub mod cluster;
pub mod config;
pub mod constraints;
pub mod diagnosis;
pub mod driver;
mod journal;
pub mod node;
pub mod plugins;
pub mod pod;
mod pod_groups;
pub mod pod_index;
mod pod_set;
pub mod preemption;
pub mod profile;
pub mod queue;
pub mod queueing_hints;
pub mod ranking;
pub mod rejection;
pub mod reports;
mod reservation;
mod resize;
pub mod resources;
pub mod schedule;
pub mod scheduler_core;
mod spreading;
pub mod tallies;
pub mod volumes;
mod waiting_pods;
mod writer;

pub use config::SchedulerConfig;
pub use driver::Scheduler;
