//! The command `trireme bench`. It measures any server of the Kubernetes API ([`api`]) or of the etcd API ([`store`]), a large
//! cluster of its own ([`scale`]), the [`scheduler`] alone, or a cluster that it starts on this machine ([`local`]). It knows
//! clusters only through their commands and APIs. Start at [`run`].

#![forbid(unsafe_code)]
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod api;
mod bare_write;
mod cluster;
mod compare_etcd;
mod cpu;
mod curl;
mod dns;
mod gateway;
mod growth;
mod local;
pub mod local_api;
mod measure;
mod measured_cluster;
mod memory;
mod pods;
mod pull;
mod scale;
mod scheduler;
mod services;
mod stopwatch;
mod store;
mod zones;

use anyhow::Context;
use clap::{Args, Subcommand};
use futures::future::BoxFuture;

pub use self::local::LocalBenchmark;
use self::{
    api::args::ApiArgs,
    scale::{args::ScaleArgs, cost::args::CostArgs, fleet::FleetArgs, soak::args::SoakArgs},
    scheduler::SchedulerArgs,
    store::StoreArgs,
};

#[derive(Debug, Args)]
pub struct BenchArgs {
    #[command(subcommand)]
    command: BenchCommand,
}

impl BenchArgs {
    /// Whether this process runs hollow nodes for another one.
    pub fn is_fleet(&self) -> bool {
        matches!(self.command, BenchCommand::Fleet(_))
    }
}

#[derive(Debug, Subcommand)]
enum BenchCommand {
    /// Benchmark the Kubernetes API of any cluster, or of two clusters side by side.
    Api(Box<ApiArgs>),
    /// Measure what one request, heartbeat or pod costs the masters, at a fixed rate. Needs root and perf.
    Cost(Box<CostArgs>),
    /// Start a cluster with thousands of simulated nodes, fill it with pods, inject faults, and check Kubernetes' SLOs.
    Scale(Box<ScaleArgs>),
    /// Run the hollow nodes of one zone. `scale` starts this.
    #[command(hide = true)]
    Fleet(FleetArgs),
    /// Measure the scheduler alone, without a cluster.
    Scheduler(SchedulerArgs),
    /// Keep a cluster of simulated nodes under load for 90 minutes, and check that the masters' memory and disk use level off.
    Soak(Box<SoakArgs>),
    /// Benchmark the etcd API of Trireme or etcd, or of two stores side by side.
    Store(Box<StoreArgs>),
    #[command(flatten)]
    Local(LocalBenchmark),
}

/// Runs a benchmark and prints a report.
pub fn run(args: BenchArgs) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(dispatch(args))
}

async fn dispatch(args: BenchArgs) -> anyhow::Result<()> {
    // One thread, so that the client takes little CPU time from the servers.
    let benchmark = move || {
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().context("cannot start the async runtime")?;
        match args.command {
            BenchCommand::Local(benchmark) => benchmark.run(),
            BenchCommand::Api(args) if args.local => local_api::run(&local_api::LocalApiArgs::of_this_process()),
            BenchCommand::Api(args) => runtime.block_on(api::run(*args)),
            BenchCommand::Cost(args) => runtime.block_on(scale::cost::run(*args)),
            BenchCommand::Scale(args) => runtime.block_on(scale::run(*args)),
            BenchCommand::Fleet(args) => {
                let ended = runtime.block_on(scale::fleet::run(args));
                // The read of the standard input cannot be cancelled.
                runtime.shutdown_background();
                ended
            }
            BenchCommand::Scheduler(args) => scheduler::run(&args),
            BenchCommand::Soak(args) => runtime.block_on(scale::soak::run(*args)),
            BenchCommand::Store(args) => runtime.block_on(store::run(*args)),
        }
    };
    trireme_system::spawn_blocking(benchmark).await?
}
