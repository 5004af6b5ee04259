//! `trireme bench soak`: keeps a cluster of hollow nodes under a steady load for longer than Events live, with watchers that do
//! not read and a leader that is killed, and checks that the masters' memory and disks level off.

pub mod args;
mod verdict;

use std::{cell::RefCell, convert::Infallible, ops::Range, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use http::Request;
use kube::{Client, client::Body};
use serde_json::json;
use tokio::time::{Instant, sleep};
use trireme_output::{remark, say};

use self::{
    args::SoakArgs,
    verdict::{Inconclusive, Sample, Trend},
};
use super::{limits, phases::Run, sampler::dir_bytes, testbed, testbed::Testbed};
use crate::{measure::until_signal, memory::resident_kib};

const SAMPLES_PER_RUN: u32 = 360;
const MIN_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const SAMPLES_PER_PROGRESS_LINE: u32 = 12;
/// The busiest kinds. Without a resourceVersion, a watch begins with all objects, so a watcher may stall among those or later.
const STALLED_WATCHES: [&str; 4] = [
    "/api/v1/pods?watch=true&timeoutSeconds=86400",
    "/api/v1/events?watch=true&timeoutSeconds=86400",
    "/api/v1/pods?watch=true&timeoutSeconds=86400&sendInitialEvents=false&resourceVersionMatch=NotOlderThan",
    "/api/v1/events?watch=true&timeoutSeconds=86400&sendInitialEvents=false&resourceVersionMatch=NotOlderThan",
];

/// Also after a failure or a signal, it writes the samples and deletes the cluster.
///
/// # Errors
/// When the run fails, or a master has not levelled off.
pub async fn run(args: SoakArgs) -> Result<()> {
    let judged = args.judged_seconds()?;
    let scale = args.to_scale();
    limits::check(&scale)?;
    let dir = testbed::unused_dir(&scale)?;
    let samples = RefCell::new(Vec::new());
    // A path that cannot be written is better found now.
    write_report(&args, &[], &Ok(()))?;
    let outcome = until_signal(async {
        let event_ttl = format!("{}s", args.event_ttl_seconds);
        let testbed = Testbed::start(&scale, dir, &[("TRIREME_EVENT_TTL", &event_ttl)])?;
        let soak = Soak { args: &args, testbed: &testbed, run: Run::new(&scale, &testbed)?, samples: &samples };
        let outcome = soak.run().await.and_then(|()| judge(&samples.borrow(), judged));
        outcome.inspect_err(|_| testbed.save_logs_beside(&args.report))
    })
    .await;
    write_report(&args, &samples.borrow(), &outcome)?;
    remark!("The samples are in {}.json.", args.report.display());
    outcome?;
    remark!("The masters have levelled off.");
    Ok(())
}

fn judge(samples: &[Sample], judged: Range<f64>) -> Result<()> {
    let trends = match verdict::trends(samples, judged) {
        Ok(trends) => trends,
        Err(Inconclusive::TooFewSamples) => bail!("a master has too few samples after the first Events expired; raise --seconds"),
        Err(Inconclusive::LoadStopped) => bail!("the cluster stopped writing Events, so the run proves nothing"),
    };
    for trend in &trends {
        say!("{}", describe(trend));
    }
    let growing: Vec<String> = trends.iter().filter(|trend| !trend.has_levelled_off).map(describe).collect();
    ensure!(growing.is_empty(), "the masters have not levelled off: {}", growing.join("; "));
    Ok(())
}

fn describe(trend: &Trend) -> String {
    format!("{}, {}: from {:.0} to {:.0}", trend.master, trend.name, trend.earlier, trend.later)
}

fn write_report(args: &SoakArgs, samples: &[Sample], outcome: &Result<()>) -> Result<()> {
    let error = outcome.as_ref().err().map(|error| format!("{error:#}"));
    let report =
        json!({ "seconds": args.seconds, "event_ttl_seconds": args.event_ttl_seconds, "error": error, "samples": samples });
    let path = format!("{}.json", args.report.display());
    std::fs::write(&path, serde_json::to_string_pretty(&report)?).with_context(|| format!("cannot write {path}"))
}

struct Soak<'a> {
    args: &'a SoakArgs,
    testbed: &'a Testbed,
    run: Run<'a>,
    samples: &'a RefCell<Vec<Sample>>,
}

impl Soak<'_> {
    async fn run(&self) -> Result<()> {
        let load = async {
            tokio::select! {
                sampled = self.sample_and_kill_leader() => sampled,
                Err(error) = self.stall_watchers() => Err(error),
            }
        };
        let steps = async {
            remark!("Starting the nodes and the pods.");
            self.run.register().await?;
            self.run.fill().await?;
            self.run.with_churn(load).await
        };
        self.run.while_observing(steps).await
    }

    /// The leader is killed halfway through the life of the first Events, so another master has to expire them.
    async fn sample_and_kill_leader(&self) -> Result<()> {
        let started = Instant::now();
        let duration = Duration::from_secs(self.args.seconds);
        let clients = self.testbed.direct_clients()?;
        let mut has_killed = false;
        let mut rounds: u32 = 0;
        while started.elapsed() < duration {
            if !has_killed && started.elapsed().as_secs() >= self.args.event_ttl_seconds / 2 {
                remark!("Killing the leader, and starting it again.");
                self.run.kill_leader().await?;
                has_killed = true;
            }
            self.testbed.check_fleets()?;
            let samples = self.sample(&clients, started).await?;
            if rounds.is_multiple_of(SAMPLES_PER_PROGRESS_LINE) {
                let masters =
                    samples.iter().map(|it| format!("{} {:.0} MiB, {:.0} MiB on disk", it.master, it.memory_mib, it.disk_mib));
                let masters: Vec<String> = masters.collect();
                let events = samples.first().map_or(0.0, |sample| sample.events);
                remark!("{:>5} s: {events} Events; {}", started.elapsed().as_secs(), masters.join("; "));
            }
            self.samples.borrow_mut().extend(samples);
            rounds += 1;
            sleep((duration / SAMPLES_PER_RUN).max(MIN_SAMPLE_INTERVAL)).await;
        }
        Ok(())
    }

    /// # Errors
    /// When a master has ended, for example because it ran out of memory.
    async fn sample(&self, clients: &[Client], started: Instant) -> Result<Vec<Sample>> {
        let mut samples = Vec::new();
        for ((master, pid), client) in self.testbed.master_processes().into_iter().zip(clients) {
            let memory_kib = pid.and_then(|pid| resident_kib(pid.into()).ok()).with_context(|| format!("{master} has ended"))?;
            let events = count_events(client).await.with_context(|| format!("cannot read the metrics of {master}"))?;
            let disk_bytes = dir_bytes(&self.testbed.cluster.local.layout().process(&master));
            samples.push(Sample {
                seconds: started.elapsed().as_secs_f64(),
                master,
                memory_mib: memory_kib as f64 / 1024.0,
                disk_mib: disk_bytes as f64 / 1024.0 / 1024.0,
                events,
            });
        }
        Ok(samples)
    }

    /// Opens the watches one after the other, so that each stalls at other objects. Each has its own connection.
    async fn stall_watchers(&self) -> Result<Infallible> {
        let mut stalled = Vec::new();
        for number in 0..self.args.stalled_watchers as usize {
            let client = self.testbed.client(number % self.testbed.zones.len())?;
            let path = STALLED_WATCHES[number % STALLED_WATCHES.len()];
            // The master may be the one that is being restarted.
            let mut attempts_left = 10;
            let response = loop {
                match client.send(Request::get(path).body(Body::empty())?).await {
                    Ok(response) if response.status().is_success() => break response,
                    failed => ensure!(attempts_left > 0, "cannot watch {path}: {:?}", failed.map(|response| response.status())),
                }
                attempts_left -= 1;
                sleep(MIN_SAMPLE_INTERVAL).await;
            };
            stalled.push((client, response));
            sleep(Duration::from_secs(self.args.seconds) / self.args.stalled_watchers).await;
        }
        std::future::pending().await
    }
}

async fn count_events(client: &Client) -> Result<f64> {
    let metrics = client.request_text(Request::get("/metrics").body(Vec::new())?).await?;
    let line =
        metrics.lines().find(|line| line.starts_with("apiserver_storage_objects{") && line.contains(r#"resource="events""#));
    let line = line.context("the number of Events is missing")?;
    Ok(line.rsplit(' ').next().unwrap_or_default().parse()?)
}
