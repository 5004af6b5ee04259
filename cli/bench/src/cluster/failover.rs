//! Measures how long no write is acknowledged after a fault of the leader.
//!
//! Each surviving master has its own thread, which sends it the same write again and again with `curl`. The first success ends
//! the round. Starting a `curl` takes 10 to 20 ms, so the figures are not more precise than that.

use std::{
    sync::mpsc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use trireme_localcluster::harness::MasterStatus;

use super::fault::Fault;
use crate::{curl::Curl, measured_cluster::MeasuredCluster, stopwatch::now};

/// How long writes may fail before the measurement stops.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long one request may take. A master without a leader may hold it until there is one.
const REQUEST_TIMEOUT_SECONDS: u32 = 10;
const COLLECTION: &str = "/api/v1/namespaces/default/configmaps";
const NAME: &str = "bench";

/// The writes of one measurement.
pub struct Failover<'a> {
    cluster: &'a MeasuredCluster,
    curl: Curl,
    /// The round of the last acknowledged write.
    last_round: u32,
}

impl<'a> Failover<'a> {
    /// Creates the object that each round changes.
    ///
    /// # Errors
    /// When the cluster does not accept writes.
    pub fn prepare(cluster: &'a MeasuredCluster) -> Result<Self> {
        let curl = Curl::new(&cluster.local.layout().pki());
        let masters = cluster.wait_until_healthy()?;
        let first = masters.first().context("the cluster has no masters")?;
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": NAME}, "data": {"round": "0"}});
        write(&curl, first, "POST", COLLECTION, "application/json", &object).context("cannot write to the new cluster")?;
        Ok(Self { cluster, curl, last_round: 0 })
    }

    /// Injects `fault` at the leader, measures, and repairs the master.
    ///
    /// # Errors
    /// When no write is acknowledged in time, or the master does not recover.
    pub fn measure(&mut self, fault: Fault) -> Result<Duration> {
        let round = self.last_round + 1;
        let masters = self.cluster.wait_until_healthy()?;
        let (leaders, survivors): (Vec<_>, Vec<_>) = masters.into_iter().partition(MasterStatus::is_leader);
        let leader = leaders.first().context("there is no leader")?;
        let began = now();
        fault.inject(&leader.process)?;
        let gap = self.first_write(&survivors, round, began);
        fault.repair(self.cluster, &leader.process)?;
        self.last_round = round;
        self.cluster.wait_until_healthy()?;
        gap
    }

    /// The time from `began` until one of the survivors acknowledges this round's write.
    fn first_write(&self, survivors: &[MasterStatus], round: u32, began: Instant) -> Result<Duration> {
        let (sender, acknowledged) = mpsc::channel();
        let writers: Vec<_> = survivors
            .iter()
            .map(|master| {
                let curl = self.curl.clone();
                let master = master.clone();
                let sender = sender.clone();
                std::thread::spawn(move || write_until_acknowledged(&curl, &master, round, began, &sender))
            })
            .collect();
        drop(sender);
        let gap = acknowledged.recv_timeout(FAILOVER_TIMEOUT);
        for writer in writers {
            ensure!(writer.join().is_ok(), "a writer panicked");
        }
        gap.with_context(|| format!("no write was acknowledged within {FAILOVER_TIMEOUT:?} after the leader failed"))
    }

    /// Checks that every master has the last acknowledged write.
    ///
    /// # Errors
    /// When a master does not have it.
    pub fn check_last_write(&self) -> Result<()> {
        for master in self.cluster.wait_until_healthy()? {
            let text = self.curl.send(&url(&master, &format!("{COLLECTION}/{NAME}")), REQUEST_TIMEOUT_SECONDS, &[])?;
            let object: Value = serde_json::from_str(&text).context("a master did not respond with JSON")?;
            let found = object["data"]["round"].as_str();
            if found != Some(self.last_round.to_string().as_str()) {
                bail!("{} lost an acknowledged write: it has round {found:?}, not {}", master.process.name, self.last_round);
            }
        }
        Ok(())
    }
}

fn url(master: &MasterStatus, path: &str) -> String {
    format!("https://{}{path}", master.api)
}

fn write_until_acknowledged(
    curl: &Curl,
    master: &MasterStatus,
    round: u32,
    began: Instant,
    acknowledged: &mpsc::Sender<Duration>,
) {
    let patch = json!({"data": {"round": round.to_string()}});
    let path = format!("{COLLECTION}/{NAME}");
    while began.elapsed() < FAILOVER_TIMEOUT {
        if write(curl, master, "PATCH", &path, "application/merge-patch+json", &patch).is_ok() {
            // Only the first acknowledgement is received.
            let _first = acknowledged.send(began.elapsed());
            return;
        }
    }
}

fn write(curl: &Curl, master: &MasterStatus, method: &str, path: &str, content_type: &str, body: &Value) -> Result<String> {
    let header = format!("Content-Type: {content_type}");
    let body = body.to_string();
    let arguments = ["--request", method, "--header", &header, "--data", &body];
    curl.send(&url(master, path), REQUEST_TIMEOUT_SECONDS, &arguments)
}
