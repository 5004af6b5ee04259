//! `trireme bench fleet`: the hollow nodes of one zone, in one process. Each has its own certificate and its own connection.

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::Result;
use clap::Args;
use tokio::{
    io,
    runtime::{Builder, Handle},
};
use trireme_controlloop::client;
use trireme_nodeagent::{FleetConfig, run_hollow_fleet};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::{
    certificates::{Authority, Lifetime, Subject},
    tls::LiveCertificate,
};

/// The nodes of a zone start one after the other, with this pause.
const START_PAUSE: Duration = Duration::from_millis(10);

#[derive(Debug, Args)]
pub struct FleetArgs {
    #[arg(long)]
    authority_dir: PathBuf,
    /// In order of preference.
    #[arg(long, value_delimiter = ',', required = true)]
    masters: Vec<String>,
    #[arg(long)]
    zone: String,
    /// The number of the first node.
    #[arg(long)]
    first: u32,
    #[arg(long)]
    nodes: u32,
    #[arg(long)]
    heartbeat_seconds: u32,
    #[arg(long)]
    events: bool,
}

/// Runs until the standard input is closed, so that no fleet outlives its benchmark.
pub async fn run(args: FleetArgs) -> Result<()> {
    let authority = Authority::load(&args.authority_dir)?;
    let threads = Handle::current().metrics().num_workers();
    let pod_threads = Builder::new_multi_thread().enable_all().thread_name("hollow-pods").worker_threads(threads).build()?;
    let fleet = FleetConfig {
        zone: args.zone,
        heartbeat: Duration::from_secs(args.heartbeat_seconds.into()),
        pause: START_PAUSE,
        sends_events: args.events,
        pod_threads: pod_threads.handle().clone(),
    };
    let connect = |name: &str| {
        let credentials = authority.issue(&Subject::node(name, Vec::new()), Lifetime::days(365), SystemClock.now())?;
        client::connect(args.masters.clone(), LiveCertificate::new(authority.certificate(), &credentials)?.client()?)
    };
    let numbers = args.first..args.first.saturating_add(args.nodes);
    let mut input = io::stdin();
    let mut nowhere = io::sink();
    let ended = tokio::select! {
        ended = run_hollow_fleet(numbers, &fleet, connect, Arc::new(SystemClock)) => ended,
        _ = io::copy(&mut input, &mut nowhere) => Ok(()),
    };
    pod_threads.shutdown_background();
    ended
}
