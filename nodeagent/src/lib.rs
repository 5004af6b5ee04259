//! The node agent runs the pods of one node. Kubernetes calls it the kubelet.
//!
//! The crate owns the Node object and its heartbeats, the pods' containers, volumes, probes, hooks and logs, and the agent's
//! HTTPS API. It never knows the store or the masters: it uses the Kubernetes API like any client, and runs
//! containers through the [`trireme_containers::runtime::Runtime`] trait. Start with [`agent::run`], then read `pod/plan.rs`
//! (decides the next steps for a pod) and `worker/` (does them).
//!
//! `docs/architecture.md` has a table of the directories.
//!
//! # Admission
//!
//! A worker reserves resources and host ports in `pod/ledger.rs` before it starts or resizes its pod. It then plans with the
//! allocated resources instead of the desired ones. Eviction, preemption and shutdown kill pods through the ledger. `stats/`
//! reads cgroups and measures directories in the same way for every runtime: a runtime only says where a container is.
//!
//! - **Invariant**: a pod is admitted once. A restarted agent counts all started pods before it admits a new one.
//! - **Invariant**: a pod keeps its reservation until its sandbox has stopped. If the scheduler gives the resources to another
//!   pod earlier, that pod waits.
//! - **Invariant**: a resize is on disk before a cgroup changes.
//!
//! # What the agent removes
//!
//! Before a volume plug-in mounts anything, the agent writes a record into the pod's directory. Tear-down and statistics use only
//! the records. A remote volume is removed only by its plug-in, and a device is given back only through its driver.
//!
//! - **Invariant**: an agent removes only the images that it has pulled, and only the directories in `/var/log/pods` that it has
//!   created.
//! - **Invariant**: the agent deletes the files of a pod's volume only if the volume ends with its pod. It removes any other
//!   mount point only if that is empty.
//! - **Invariant**: the agent removes a provisioned directory only after it has read a released PersistentVolume that says so,
//!   never because an object is missing.
//!
//! # Streams
//!
//! `kubectl exec`, `attach` and `port-forward` end in `server/`: the API server only copies bytes. Masters, which are not part of
//! the pod network, reach pods through `/dial/{address}/{port}`.
//!
//! - **Invariant**: a buffer of a stream has a limit. When it is full, its sender waits.
//! - **Invariant**: the streams of a client that vanishes without closing its connection are freed within 60 s.

#![deny(unsafe_code)]

pub mod agent;
pub mod capacity;
pub mod config;
pub mod context;
pub mod devices;
pub mod drivers;
pub mod events;
pub mod eviction;
pub mod fence;
pub mod fleet;
mod go_text;
pub mod housekeeping;
pub mod image_collection;
pub mod latch;
pub mod log;
pub mod node;
pub mod node_drivers;
pub mod pod;
mod pod_metrics;
pub mod probe;
pub mod references;
pub mod registry;
pub mod self_fencing;
pub mod server;
pub mod setup;
pub mod stats;
pub mod volume;
pub mod worker;

pub use agent::{NodeAgentError, run};
pub use config::NodeAgentConfig;
pub use fleet::{FleetConfig, fleet_node_name, run_hollow_fleet};
