//! `trireme bench fleet`: the hollow nodes of one zone, in one process. Each has its own certificate and its own connection.

use std::{cell::RefCell, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use clap::Args;
use futures::future::join_all;
use kube::Client;
use tokio::{
    io::{self, AsyncBufReadExt, BufReader},
    runtime::{Builder, Handle},
    sync::Notify,
    task::JoinSet,
    time::sleep,
};
use trireme_controlloop::{client, node_feed::FeedReader, retry::Retry};
use trireme_network::reachability::write_report;
use trireme_nodeagent::{FleetConfig, run_hollow_fleet};
use trireme_placement::zones::ProbeReport;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::{
    certificates::{CertificateAuthority, Lifetime, Subject},
    tls::LiveCertificate,
};

/// The nodes of a zone start one after the other, with this pause.
const START_PAUSE: Duration = Duration::from_millis(10);
const REPORT_RETRY_PAUSE: Duration = Duration::from_millis(300);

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

/// Runs until the standard input is closed, so that no fleet outlives its benchmark. Each line of it is a report of probes,
/// which every node writes.
pub async fn run(args: FleetArgs) -> Result<()> {
    let ca = CertificateAuthority::load(&args.authority_dir)?;
    let threads = Handle::current().metrics().num_workers();
    let pod_threads = Builder::new_multi_thread().enable_all().thread_name("hollow-pods").worker_threads(threads).build()?;
    let fleet = FleetConfig {
        zone: args.zone,
        heartbeat: Duration::from_secs(args.heartbeat_seconds.into()),
        pause: START_PAUSE,
        sends_events: args.events,
        pod_threads: pod_threads.handle().clone(),
    };
    let clients = RefCell::new(Vec::new());
    let watches = RefCell::new(JoinSet::new());
    let refused = Arc::new(Notify::new());
    let connect = |name: &str| {
        let credentials = ca.issue(&Subject::node(name, Vec::new()), Lifetime::days(365), SystemClock.now())?;
        let tls = LiveCertificate::new(ca.certificate(), &credentials)?.client()?;
        let client = client::connect_node(client::Masters::new(args.masters.clone()), tls, fleet.heartbeat)?;
        clients.borrow_mut().push((name.to_owned(), client.clone()));
        watches.borrow_mut().spawn(read_feed(FeedReader::new(client.clone(), Retry::new(name, 0)), refused.clone()));
        Ok(client)
    };
    let numbers = args.first..args.first.saturating_add(args.nodes);
    let ended = tokio::select! {
        ended = run_hollow_fleet(numbers, &fleet, connect, Arc::new(SystemClock)) => ended,
        ended = write_reports(&clients) => ended,
        () = refused.notified() => Err(anyhow!("the masters do not serve the node feed")),
    };
    pod_threads.shutdown_background();
    ended
}

/// A hollow node reads the whole node feed, but decodes nothing. A real one does that on its own CPU, and thousands of
/// copies of all Nodes would not fit one machine.
async fn read_feed(mut reader: FeedReader, refused: Arc<Notify>) {
    while reader.next().await.is_ok() {}
    refused.notify_one();
}

/// Returns at the end of the standard input. A new report replaces one that is not yet written.
async fn write_reports(clients: &RefCell<Vec<(String, Client)>>) -> Result<()> {
    let mut lines = BufReader::new(io::stdin()).lines();
    let mut line = lines.next_line().await?;
    while let Some(text) = line {
        let report: ProbeReport = serde_json::from_str(&text)?;
        let nodes = clients.borrow().clone();
        let writing = join_all(nodes.iter().map(async |(name, client)| {
            while write_report(client, name, Some(&report), &SystemClock).await.is_err() {
                sleep(REPORT_RETRY_PAUSE).await;
            }
        }));
        line = tokio::select! {
            next = lines.next_line() => next?,
            _ = writing => lines.next_line().await?,
        };
    }
    Ok(())
}
