//! The building blocks of control loops: informers, work queues, expectations, events, and a Kubernetes client that fails over
//! between masters. The crate never knows the rules of a kind. Start reading at `informer.rs` and `queue.rs`: a loop gets changes
//! from an [`Informer`], puts the keys of changed objects into a [`WorkQueue`], and reconciles one key after the other.
//! [`ControlLoop`] connects these parts.

#![forbid(unsafe_code)]

pub mod claim;
pub mod client;
mod coalesce;
mod collection;
pub mod conditions;
mod control_loop;
pub mod crds;
mod custom_kind;
pub mod discovery;
pub mod error;
pub mod expectations;
pub mod informer;
pub mod informers;
pub mod jitter;
mod lean;
pub mod meta;
pub mod node_feed;
pub mod object_stream;
pub mod queue;
pub mod queue_metrics;
pub mod recorder;
pub mod retry;
#[cfg(feature = "testing")]
pub mod testing;
pub mod writes;

pub use control_loop::{ControlLoop, weak_handler};
pub use error::ControllerError;
pub use expectations::Expectations;
pub use informer::{Change, Informer};
pub use informers::Informers;
pub use lean::Lean;
pub use object_stream::{ObjectKey, Update};
pub use queue::{Next, WorkQueue, run_workers};
pub use recorder::{EventDetails, EventKind, Recorder, RecorderSink};
