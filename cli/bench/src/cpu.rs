//! The CPU time of processes.

use std::time::Duration;

use anyhow::{Context, Result};
use nix::{time::ClockId, unistd::Pid};

/// The CPU time that all threads of a process on this machine have used.
pub fn cpu_seconds(pid: Pid) -> Result<f64> {
    let used = ClockId::pid_cpu_clock_id(pid).and_then(ClockId::now);
    Ok(Duration::from(used.with_context(|| format!("cannot read the CPU time of process {pid}"))?).as_secs_f64())
}
