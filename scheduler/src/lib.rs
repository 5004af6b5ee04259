//! Chooses a node for each pod, as Kubernetes' default scheduler does. The crate owns the decisions and the writes that follow
//! from them, and never knows how nodes run pods. [`scheduler_core`] and everything below it work without I/O and without a
//! clock: updates of objects in, actions out. Only [`driver`] and `writer` talk to the API server. Start reading at [`schedule`],
//! which decides for one pod, then at [`plugins`], which have the rules.

#![forbid(unsafe_code)]

pub mod budgets;
pub mod cluster;
pub mod config;
pub mod constraints;
pub mod diagnosis;
pub mod driver;
pub mod node;
pub mod plugins;
pub mod pod;
pub mod pod_index;
pub mod preemption;
pub mod queue;
pub mod queueing_hints;
pub mod reports;
mod resize;
pub mod resources;
pub mod schedule;
pub mod scheduler_core;
pub mod volumes;
mod waiting_pods;
mod writer;

pub use config::SchedulerConfig;
pub use driver::run;
