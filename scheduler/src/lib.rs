//! Chooses a node for each pod, as Kubernetes' default scheduler does. The crate owns the decisions and the writes that follow
//! from them, and never knows how nodes run pods. [`scheduler_core`] and everything below it work without I/O and without a
//! clock: updates of objects in, actions out. Only [`driver`] and the writers talk to the API server. Start reading at [`schedule`],
//! which decides for one pod, then at [`plugins`], which have the rules, and at [`ranking`], which makes them fast.
//!
//! The scheduler keeps a queue of pods (active, in back-off, unschedulable) and a view of the nodes, and writes as
//! `system:kube-scheduler`. Its filters and scores are plugins with Kubernetes' names, set by a profile. Most pods get their node
//! from a `ranking` of all nodes, which follows the assignments (`docs/decisions/013-rankings.md`). The pods of a PodGroup
//! reserve their nodes in one step, and give them up if too few fit (`pod_groups`).
//!
//! For a claim that waits for its first pod, the scheduler reserves a volume, or names the node for a new one. The pod keeps its
//! place until its claims are bound (`waiting_pods`).
//!
//! For a pod with ResourceClaims, the scheduler chooses the [`devices`], and writes them to the claims before it binds the pod.
//!
//! - **Invariant**: no device is allocated beyond what it can give, however late the watch of claims is.
//! - **Invariant**: a ranking gives every node the same rejection or score as the plugins.

#![forbid(unsafe_code)]

pub mod action;
pub mod budgets;
mod claim_writer;
pub mod cluster;
pub mod config;
pub mod constraints;
pub mod devices;
pub mod diagnosis;
pub mod driver;
pub mod forecast;
mod journal;
mod metrics;
pub mod node;
pub mod plugins;
pub mod pod;
pub mod pod_devices;
pub mod pod_disks;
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
pub mod risks;
pub mod schedule;
pub mod scheduler_core;
mod spreading;
pub mod tallies;
pub mod volumes;
mod waiting_pods;
mod writer;

pub use config::SchedulerConfig;
pub use driver::Scheduler;
pub use metrics::SchedulerMetrics;
