//! Measures a local cluster with simulated pods from outside.
//!
//! There are three measurements: the time until the cluster is ready, the memory of its idle processes, and the time from a fault
//! of the leader (killed, paused, disconnected) to the next acknowledged write through another master.

mod failover;
mod fault;
mod report;

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use clap::Args;
use trireme_output::remark;

use self::{
    failover::Failover,
    fault::Fault,
    report::{Memory, Report},
};
use crate::{
    measured_cluster::{MeasuredCluster, binary},
    memory::resident_kib,
    stopwatch::now,
};

#[derive(Debug, Args)]
pub struct ClusterArgs {
    /// The binary to measure [default: TRIREME_BIN, or this `trireme`].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The faults to inject into the leader. `cut-off` needs root.
    #[arg(long, value_name = "FAULT", value_enum, value_delimiter = ',', default_value = "kill,pause,cut-off")]
    faults: Vec<Fault>,
    /// How many times each fault is injected.
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    times: u32,
    /// The first port that the cluster uses.
    #[arg(long, value_name = "PORT", default_value_t = 20443)]
    port_base: u16,
    /// How long the cluster is idle before its memory is measured, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    rest_seconds: u64,
}

/// Measures and prints a table.
///
/// # Errors
/// When the cluster does not start, a master does not recover, or an acknowledged write is missing at the end.
pub fn run(args: &ClusterArgs) -> Result<()> {
    let binary = binary(args.binary.as_ref())?;
    let dir = std::env::temp_dir().join(format!("trireme-bench-{}", std::process::id()));
    remark!(
        "The cluster is in {0}. To delete it after an interruption: {1} down --purge --data-dir {0}",
        dir.display(),
        binary.display()
    );
    let started = now();
    // Only a master with its own network namespace can be disconnected.
    let network = if args.faults.contains(&Fault::CutOff) { "masters" } else { "none" };
    let cluster = MeasuredCluster::start(binary, dir, args.port_base, 3, network)?;
    let ready = started.elapsed();
    std::thread::sleep(Duration::from_secs(args.rest_seconds));
    let memory = memory(&cluster)?;
    let mut failover = Failover::prepare(&cluster)?;
    let mut gaps = Vec::new();
    for fault in &args.faults {
        let mut measured = Vec::new();
        for time in 1..=args.times {
            let gap = failover.measure(*fault)?;
            remark!("leader {fault}, {time} of {}: {:.0} ms", args.times, gap.as_secs_f64() * 1000.0);
            measured.push(gap);
        }
        gaps.push((*fault, measured));
    }
    failover.check_last_write()?;
    drop(cluster);
    trireme_output::print(format_args!("{}", Report { ready, memory, gaps }));
    Ok(())
}

/// The memory of every process.
fn memory(cluster: &MeasuredCluster) -> Result<Vec<Memory>> {
    let measured = cluster.local.processes()?.into_iter().map(|process| {
        let pid = process.pid.with_context(|| format!("{} is not running", process.name))?;
        Ok(Memory { name: process.name, resident_kib: resident_kib(pid.into())? })
    });
    measured.collect()
}
