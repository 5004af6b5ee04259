//! Measures real pods on a local cluster: how soon they run, how soon they are gone, and what they cost their agent while idle.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use clap::Args;
use hdrhistogram::Histogram;
use nix::unistd::Pid;
use trireme_output::say;

use super::batch::{GRACE_SECONDS, NODES, Pods, print_start};
use crate::{
    cpu::cpu_seconds,
    measured_cluster::{MeasuredCluster, binary},
    memory::resident_kib,
};

/// The default of `--max-pods`.
const FULL_NODE: usize = 110;
/// How many pods start at once on one node, and how often.
const SMALL_BATCHES: [(usize, usize); 2] = [(1, 20), (10, 4)];
const PODS_ON_ALL_NODES: usize = 150;
/// For the work that follows a start or a deletion: events, and the removal of files.
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub struct PodsArgs {
    /// The binary to measure [default: TRIREME_BIN, or this `trireme`].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// How long to measure the node agent with idle pods. Some of its work is repeated only once a minute.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    idle_seconds: u64,
    /// The first port that the cluster uses.
    #[arg(long, value_name = "PORT", default_value_t = 22443)]
    port_base: u16,
}

/// Measures, and prints a line for each figure.
///
/// # Errors
/// When the cluster or a pod does not start. Needs root.
pub fn run(args: &PodsArgs) -> Result<()> {
    let cluster = MeasuredCluster::start_with_containers(binary(args.binary.as_ref())?, args.port_base, &[])?;
    let agent = cluster.local.processes()?.into_iter().find(|process| process.name == NODES[0]);
    let agent = agent.and_then(|agent| agent.pid).context("the first node's agent does not run")?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let pods = Pods::new(cluster.client().await?);
        let one_node = &NODES[..1];
        for (count, times) in SMALL_BATCHES {
            let mut delays = Histogram::new(3)?;
            for _ in 0..times {
                delays.add(pods.start(count, one_node).await?)?;
            }
            print_start(&format!("{count} at once on one node"), &delays);
        }
        delete_and_pause(&pods).await?;

        print_start(&format!("{FULL_NODE} at once on one node"), &pods.start(FULL_NODE, one_node).await?);
        measure_idle(Pid::from_raw(agent), Duration::from_secs(args.idle_seconds)).await?;
        delete_and_pause(&pods).await?;

        print_start(&format!("{PODS_ON_ALL_NODES} at once on three nodes"), &pods.start(PODS_ON_ALL_NODES, &NODES).await?);
        tokio::time::sleep(PAUSE).await;
        let deletion = pods.delete_all().await?.as_millis();
        say!("deletion of {PODS_ON_ALL_NODES} pods that use all of their {GRACE_SECONDS} s of grace: {deletion} ms");
        Ok(())
    })
}

async fn delete_and_pause(pods: &Pods) -> Result<()> {
    pods.delete_all().await?;
    tokio::time::sleep(PAUSE).await;
    Ok(())
}

async fn measure_idle(agent: Pid, time: Duration) -> Result<()> {
    tokio::time::sleep(PAUSE).await;
    let before = cpu_seconds(agent)?;
    tokio::time::sleep(time).await;
    let percent = (cpu_seconds(agent)? - before) / time.as_secs_f64() * 100.0;
    let mebibytes = resident_kib(agent.as_raw().into())? / 1024;
    say!("agent with {FULL_NODE} idle pods: {mebibytes} MiB, {percent:.1}% of a core");
    Ok(())
}
