//! Chooses a node for each pod, as Kubernetes' default scheduler does. The crate owns the decisions and the writes that follow
//! from them, and never knows how nodes run pods. [`scheduler_core`] and everything below it work without I/O and without a
//! clock: updates of objects in, actions out. Only [`driver`] and the writers talk to the API server. The binary runs the
//! scheduler on the Raft leader (`master::leader::run_while_leading`), so there is no election with a Lease.
//!
//! Start reading at the loop, `Driver::run` in [`driver`]. A pod enters the queue in `SchedulerCore::apply`, and its attempt
//! starts in `SchedulerCore::next`. Then [`schedule`] chooses its node, `Reservation::assume` counts it on that node, and the
//! driver writes the `Action::Bind`. The [`plugins`] have the rules, and [`ranking`] makes them fast.
//!
//! The scheduler keeps a queue of pods (active, in back-off, unschedulable) and a view of the nodes, and writes as
//! `system:kube-scheduler`. Its filters and scores are plugins with Kubernetes' names, set by a profile. Most pods get their node
//! from a `ranking` of all nodes, which follows the assignments (`docs/decisions/013-rankings.md`). The pods of a PodGroup
//! reserve their nodes in one step, and give them up if too few fit (`pod_groups`).
//!
//! For a PVC that waits for its first consumer, the scheduler reserves a volume, or names the node for a new one. The pod stays
//! assumed on the node until its PVCs are bound (`awaiting_volumes`).
//!
//! For a pod with ResourceClaims, the scheduler chooses the [`devices`], and writes them to the claims before it binds the pod.
//!
//! - **Invariant**: no device is allocated beyond what it can give, however late the watch of claims is.
//! - **Invariant**: a ranking gives every node the same rejection or score as the plugins.

#![forbid(unsafe_code)]

pub mod action;
mod awaiting_volumes;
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
mod writer;

pub use config::SchedulerConfig;
pub use driver::Scheduler;
pub use metrics::SchedulerMetrics;
