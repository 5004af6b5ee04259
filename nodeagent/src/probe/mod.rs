//! Liveness, readiness and startup probes. `manager` runs a task for each probe, `handler` does one check with `http`, `tcp` or
//! `grpc`, and `counter` compares the results with the thresholds.

pub mod counter;
mod grpc;
pub mod handler;
pub(crate) mod http;
pub mod manager;
mod tcp;

/// Applications recognize probes by it.
const USER_AGENT: &str = "kube-probe/1.36";
pub(crate) const HOOK_USER_AGENT: &str = "kube-lifecycle/1.36";
/// The rest of a longer response or output is ignored.
const MAX_OUTPUT_BYTES: usize = 10 << 10;
