//! The phases of a run, one after the other.

use std::{cell::RefCell, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, future::join_all, stream};
use http::Request;
use kube::{Api, Client, api::DeleteParams};
use nix::sys::signal::Signal;
use tokio::time::{Instant, interval, sleep};
use trireme_nodeagent::fleet_node_name;
use trireme_output::remark;
use trireme_placement::{pod_summary::PodSummary, zones::ProbeReport};

use super::{
    args::ScaleArgs,
    observer::{Observed, follow_cluster},
    probe::Probe,
    results::{Phase, PhaseKind, Results, Sample},
    sampler::{Sampler, dir_bytes},
    testbed::Testbed,
    workload,
};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const READINESS_POLL_INTERVAL: Duration = Duration::from_millis(250);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const SAMPLES_PER_PROGRESS_LINE: usize = 5;
/// A run fails if a number that it waits for stays the same for this time and a node's grace period.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The fill creates the next Deployment once fewer pods are starting. More would only measure the length of a queue.
const MAX_STARTING_PODS: u32 = 300;
/// The churn before a fault, and at least as long after the repair.
const CHURN_AROUND_FAULT: Duration = Duration::from_secs(2);
const MAX_DELETIONS_IN_FLIGHT: usize = 100;
/// How long probes take to find that a zone is silent.
const PROBE_TIME: Duration = Duration::from_millis(1400);

pub struct Run<'a> {
    args: &'a ScaleArgs,
    testbed: &'a Testbed,
    /// One for each zone.
    clients: Vec<Client>,
    observed: RefCell<Observed>,
    started: Instant,
}

impl<'a> Run<'a> {
    pub fn new(args: &'a ScaleArgs, testbed: &'a Testbed) -> Result<Self> {
        let clients = (0..testbed.zones.len()).map(|zone| testbed.client(zone)).collect::<Result<_>>()?;
        Ok(Self { args, testbed, clients, observed: RefCell::default(), started: Instant::now() })
    }

    /// Adds to `results` as it goes, so that they survive an interruption.
    pub async fn all_phases(&self, results: &mut Results) -> Result<()> {
        let results = RefCell::new(results);
        let phases = async {
            for kind in PhaseKind::ALL.into_iter().filter(|kind| !kind.has_fault() || self.args.can_lose_a_zone()) {
                self.measure(kind, &results).await.with_context(|| format!("in the phase `{}`", kind.name()))?;
            }
            Ok(())
        };
        let probe = Probe { observed: &self.observed, epoch: self.started };
        tokio::select! {
            ended = self.while_observing(phases) => ended,
            failed = self.sample(&results) => failed,
            _ = probe.run(&self.clients) => bail!("the probes have ended"),
        }
    }

    /// Follows the pods and nodes while `work` runs. All other steps need that.
    pub async fn while_observing(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        tokio::select! {
            ended = work => ended,
            _ = follow_cluster(self.client(), &self.observed) => bail!("the watches have ended"),
        }
    }

    /// The client of the last zone, which is never the lost one.
    fn client(&self) -> &Client {
        &self.clients[self.clients.len() - 1]
    }

    async fn measure(&self, kind: PhaseKind, results: &RefCell<&mut Results>) -> Result<()> {
        if kind == PhaseKind::ZoneReplaced {
            self.make_nodes_witnesses().await?;
        }
        remark!("Phase: {}", kind.name());
        let start = self.started.elapsed().as_secs_f64();
        let lists_before = self.full_lists().await;
        let outcome = match kind {
            PhaseKind::Register => self.register().await,
            PhaseKind::Fill => self.fill().await,
            PhaseKind::Churn => self.with_churn(self.pause(Duration::from_secs(self.args.churn_seconds))).await,
            PhaseKind::RollingUpdate => self.rolling_update().await,
            PhaseKind::LeaderKilled => self.with_churn(self.kill_leader()).await,
            PhaseKind::ZoneLost => self.with_churn(self.lose_zone()).await,
            PhaseKind::ZoneReplaced => self.replace_zone().await,
        };
        let lists = self.full_lists().await.into_iter().zip(lists_before);
        let mut measured = std::mem::take(&mut self.observed.borrow_mut().measured);
        // A master that has restarted counts from zero.
        measured.full_lists = lists.map(|(now, before)| now.checked_sub(before).unwrap_or(now)).sum();
        let layout = self.testbed.cluster.local.layout();
        let store_bytes = layout.process_names().iter().map(|name| dir_bytes(&layout.process(name))).max().unwrap_or(0);
        let mut results = results.borrow_mut();
        let phase = Phase::new(kind, start..self.started.elapsed().as_secs_f64(), &measured, &results.samples, store_bytes);
        results.phases.push(phase);
        outcome
    }

    /// How many full lists each master has served.
    async fn full_lists(&self) -> Vec<u64> {
        let count = async |client: &Client| {
            let metrics = client.request_text(Request::get("/metrics").body(Vec::new()).ok()?).await.ok()?;
            metrics.lines().find_map(|line| line.strip_prefix("trireme_full_lists_total ")?.parse().ok())
        };
        join_all(self.clients.iter().map(count)).await.into_iter().map(Option::unwrap_or_default).collect()
    }

    async fn sample(&self, results: &RefCell<&mut Results>) -> Result<()> {
        let mut sampler = Sampler::default();
        loop {
            self.testbed.check_fleets()?;
            let processes = self.testbed.processes().into_iter().filter_map(|(name, pid)| Some((name, sampler.usage(pid)?)));
            let sample = Sample {
                seconds: self.started.elapsed().as_secs_f64(),
                ready_nodes: self.observed.borrow().ready_nodes.len(),
                running_pods: self.observed.borrow().running_pods,
                processes: processes.collect(),
            };
            if results.borrow().samples.len().is_multiple_of(SAMPLES_PER_PROGRESS_LINE) {
                remark!("{sample}");
            }
            results.borrow_mut().samples.push(sample);
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    async fn pause(&self, duration: Duration) -> Result<()> {
        sleep(duration).await;
        Ok(())
    }

    /// Waits until `missing` returns zero.
    async fn wait_for(&self, what: &str, missing: impl Fn(&Observed) -> usize) -> Result<()> {
        let mut fewest = usize::MAX;
        let mut progress = Instant::now();
        while fewest > 0 {
            let now = missing(&self.observed.borrow());
            if now < fewest {
                (fewest, progress) = (now, Instant::now());
                continue;
            }
            let limit = STALL_TIMEOUT + Duration::from_secs(self.args.node_grace_seconds);
            ensure!(progress.elapsed() < limit, "no progress for {limit:?}, with {now} {what}");
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn wait_for_ready_nodes(&self, count: u32) -> Result<()> {
        self.wait_for("nodes in the wrong state", |observed| observed.ready_nodes.len().abs_diff(count as usize)).await
    }

    async fn wait_for_started_pods(&self, count: u32) -> Result<()> {
        self.wait_for("pods that have not started", |observed| count.saturating_sub(observed.started_pods) as usize).await
    }

    async fn wait_until_settled(&self) -> Result<()> {
        let unsettled = |observed: &Observed| observed.changing_pods() + observed.running_pods.abs_diff(self.args.pods) as usize;
        self.wait_for("pods that are missing, starting or terminating", unsettled).await
    }

    /// How many pods have started since the run began.
    pub fn started_pods(&self) -> u32 {
        self.observed.borrow().started_pods
    }

    pub async fn register(&self) -> Result<()> {
        self.testbed.start_fleets(self.args)?;
        self.wait_for_ready_nodes(self.args.nodes).await
    }

    pub async fn fill(&self) -> Result<()> {
        let mut created: u32 = 0;
        for (number, replicas) in workload::sizes(self.args.pods).into_iter().enumerate() {
            self.wait_for_started_pods(created.saturating_sub(MAX_STARTING_PODS)).await?;
            workload::create(self.client(), number, replicas).await?;
            created += replicas;
        }
        self.wait_until_settled().await
    }

    async fn rolling_update(&self) -> Result<()> {
        let expected = self.observed.borrow().started_pods + workload::sizes(self.args.pods)[0];
        workload::update_large(self.client()).await?;
        self.wait_for_started_pods(expected).await?;
        self.wait_until_settled().await
    }

    /// Deletes the oldest pods while `work` runs, and then waits until their ReplicaSets have replaced them.
    pub async fn with_churn(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let mut ticks = interval(Duration::from_secs(1) / self.args.churn_rate);
        let ticks = stream::poll_fn(|context| ticks.poll_tick(context).map(Some));
        tokio::select! {
            result = work => result?,
            () = ticks.for_each_concurrent(MAX_DELETIONS_IN_FLIGHT, |_| self.delete_oldest_pod()) => {}
        }
        self.wait_until_settled().await
    }

    async fn delete_oldest_pod(&self) {
        let Some(pod) = self.observed.borrow_mut().take_oldest_pod() else { return };
        // The probe counts failures. Here one only lowers the rate, which the report shows.
        let _ = Api::<PodSummary>::namespaced(self.client().clone(), &pod.namespace)
            .delete(&pod.name, &DeleteParams::default())
            .await;
    }

    pub async fn kill_leader(&self) -> Result<()> {
        sleep(CHURN_AROUND_FAULT).await;
        let leader = self.testbed.leader().await?;
        self.testbed.control("kill", &leader).await?;
        // More pods than the old leader can have left unfinished.
        let expected = self.observed.borrow().started_pods + 3 * self.args.churn_rate;
        self.wait_for_started_pods(expected).await?;
        self.testbed.control("start", &leader).await?;
        self.wait_for_ready_masters().await?;
        self.pause(CHURN_AROUND_FAULT).await
    }

    /// A restarted master has to fill its caches. Losing a zone before that would leave only one master that serves.
    async fn wait_for_ready_masters(&self) -> Result<()> {
        let deadline = Instant::now() + STALL_TIMEOUT;
        for client in self.testbed.direct_clients()? {
            while let Err(error) = client.request_text(Request::get("/readyz").body(Vec::new())?).await {
                ensure!(Instant::now() < deadline, "a master is not ready after {STALL_TIMEOUT:?}: {error}");
                sleep(READINESS_POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// The zone's master is killed and its nodes are frozen, until the other masters have noticed it for all nodes.
    async fn lose_zone(&self) -> Result<()> {
        sleep(CHURN_AROUND_FAULT).await;
        self.testbed.signal_fleet(0, Signal::SIGSTOP)?;
        self.testbed.control("kill", &self.testbed.zones[0]).await?;
        self.wait_for_ready_nodes(self.args.nodes - self.args.nodes_in_zone(0)).await?;
        self.testbed.control("start", &self.testbed.zones[0]).await?;
        self.testbed.signal_fleet(0, Signal::SIGCONT)?;
        self.wait_for_ready_nodes(self.args.nodes).await?;
        self.pause(CHURN_AROUND_FAULT).await
    }

    /// The nodes of a fleet have no machines to probe, so they report what they are told.
    async fn make_nodes_witnesses(&self) -> Result<()> {
        self.wait_for_ready_masters().await?;
        self.testbed.let_fleets_report(0, &ProbeReport { hollow: true, ..ProbeReport::default() })?;
        self.pause(CHURN_AROUND_FAULT).await
    }

    /// The zone does not return, and the nodes of the others report its loss. Ends when all its pods run elsewhere.
    async fn replace_zone(&self) -> Result<()> {
        let zone = &self.testbed.zones[0];
        self.testbed.signal_fleet(0, Signal::SIGSTOP)?;
        self.observed.borrow_mut().lose_nodes(&(0..self.args.nodes_in_zone(0)).map(fleet_node_name).collect());
        tokio::try_join!(self.testbed.control("kill", zone), self.pause(PROBE_TIME))?;
        let report = ProbeReport { silent_zones: [zone.clone()].into(), hollow: true, ..ProbeReport::default() };
        self.testbed.let_fleets_report(1, &report)?;
        self.wait_for("pods that are missing", |observed| self.args.pods.saturating_sub(observed.running_pods) as usize).await
    }
}
