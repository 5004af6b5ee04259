//! Runs `trireme bench api` against three new masters on this machine.

use std::{path::PathBuf, process::Command};

use anyhow::{Result, ensure};
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use crate::measured_cluster::{MeasuredCluster, binary};

const PORT_BASE: u16 = 21443;

#[derive(Debug, Args)]
pub struct LocalApiArgs {
    /// The binary to measure [default: TRIREME_BIN, or this `trireme`; `make dist` builds a release binary].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The first port that the masters use.
    #[arg(long, value_name = "PORT", default_value_t = PORT_BASE)]
    port_base: u16,
    /// More arguments for `trireme bench api`, such as `--only get,list --peer-kubeconfig FILE`.
    #[arg(last = true, value_name = "ARGS")]
    rest: Vec<String>,
}

impl LocalApiArgs {
    /// For `trireme bench api --local ARGS`.
    pub(crate) fn of_this_process() -> Self {
        let rest = std::env::args().skip_while(|word| word != "api").skip(1).filter(|word| word != "--local").collect();
        Self { binary: None, port_base: PORT_BASE, rest }
    }
}

/// Starts the masters, measures them, and deletes them.
///
/// # Errors
/// When they do not start, or a request fails.
pub fn run(args: &LocalApiArgs) -> Result<()> {
    let binary = binary(args.binary.as_ref())?;
    let dir = std::env::temp_dir().join(format!("trireme-bench-api-{}", std::process::id()));
    let cluster = MeasuredCluster::start(binary.clone(), dir, args.port_base, 0, "none")?;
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
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let _interrupts = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    let status = benchmark.wait()?;
    ensure!(status.success(), "`trireme bench api` failed ({status})");
    Ok(())
}
