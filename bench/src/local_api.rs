//! Runs `trireme bench api` against three new masters on this machine.

use std::{path::PathBuf, process::Command};

use anyhow::{Result, ensure};
use clap::Args;
use nix::sys::signal::{SigSet, Signal};
use trireme_bench::measured_cluster::{MeasuredCluster, binary};

#[derive(Debug, Args)]
pub struct LocalApiArgs {
    /// The binary to measure [default: TRIREME_BIN, or `bin/trireme` in the workspace; `make dist` builds a release binary].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The first port that the masters use.
    #[arg(long, value_name = "PORT", default_value_t = 21443)]
    port_base: u16,
    /// More arguments for `trireme bench api`, such as `--only get,list --peer-kubeconfig FILE`.
    #[arg(last = true, value_name = "ARGS")]
    rest: Vec<String>,
}

/// Starts the masters, measures them, and deletes them.
///
/// # Errors
/// When they do not start, or a request fails.
pub fn run(args: &LocalApiArgs) -> Result<()> {
    let binary = binary(args.binary.as_ref())?;
    let folder = std::env::temp_dir().join(format!("trireme-bench-api-{}", std::process::id()));
    let cluster = MeasuredCluster::start(binary.clone(), folder, args.port_base, 0, "none")?;
    let mut command = Command::new(binary);
    command.args(["bench", "api", "--kubeconfig"]).arg(cluster.local.layout().kubeconfig());
    let mut masters = cluster.wait_until_healthy()?;
    // A single client uses the first server. It is always a follower, as for most clients, so that runs are comparable.
    masters.sort_by_key(|master| master.is_leader());
    for master in masters {
        command.arg(format!("--server=https://{}", master.api)).args(master.process.pid.map(|pid| format!("--pids={pid}")));
    }
    let mut benchmark = command.args(&args.rest).spawn()?;
    // Ctrl-C ends the benchmark. This process must survive it to delete the masters.
    SigSet::from(Signal::SIGINT).thread_block()?;
    let status = benchmark.wait()?;
    ensure!(status.success(), "`trireme bench api` failed ({status})");
    Ok(())
}
