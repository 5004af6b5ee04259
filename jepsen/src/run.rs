//! A run: rounds in which clients work while faults are injected. Each round is checked when it ends.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use k8s_openapi::api::core::v1::Namespace;
use kube::{
    Api,
    api::{DeleteParams, PostParams},
};
use rand::{SeedableRng, rngs::StdRng};
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

use crate::{
    changes::Changes,
    checkers::Finding,
    cluster::{Cluster, FailPoints, Software},
    fault::Fault,
    history::{HistoryWriter, Record, Run},
    nemeses,
    nemeses::{
        FaultContext,
        schedule::{Schedule, ScheduledFault},
    },
    report::Report,
    wait::within,
    workloads,
    workloads::{Round, Workload},
};

/// How long clients continue after the cluster has recovered.
const TIME_AFTER_RECOVERY: Duration = Duration::from_secs(2);
/// The timeout for the workloads to end, including everything that they wait for.
const WORKLOADS_TIMEOUT: Duration = Duration::from_secs(150);
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for deleting a namespace with its pods.
const NAMESPACE_DELETION_TIMEOUT: Duration = Duration::from_secs(90);
/// A slow machine may need more rounds than fit into the time of a run to acknowledge enough operations.
const MAX_EXTRA_ROUNDS: u32 = 4;
/// Members log this when a thread panics.
const PANIC_TEXT: &str = "panicked at";

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct RunConfig {
    pub run: Run,
    pub faults: Vec<Fault>,
    /// The numbers of the steps of the schedule to inject. Empty for all of them.
    pub only_steps: Vec<usize>,
    pub workloads: Vec<Workload>,
    /// No round starts after this time, unless too few operations have been acknowledged.
    pub time: Duration,
    pub round: Duration,
    /// A factor for the duration of faults and pauses.
    pub pace: f64,
    pub clients_each: usize,
    pub pause: Duration,
    pub history: PathBuf,
}

/// Runs until the time is over, a promise is broken, or `interrupt` is cancelled.
///
/// # Errors
/// When the cluster cannot be started, or the history cannot be written.
pub async fn run(config: &RunConfig, cluster: Cluster, interrupt: CancellationToken) -> Result<Report> {
    let history = HistoryWriter::create(&config.history, config.run.clone())?;
    let mut report = Report::new(config.run.clone());
    report.add(&history.end_round()?, Vec::new());
    let cluster = Arc::new(cluster);
    let mut schedule = Schedule::new(config.faults.clone(), config.pace, StdRng::seed_from_u64(config.run.seed));
    let work = async {
        cluster.start(FailPoints::None).await?;
        let mut extra_rounds = 0;
        for number in 1.. {
            let mut steps = schedule.round(config.round);
            steps.retain(|step| config.only_steps.is_empty() || config.only_steps.contains(&step.number));
            report.add_steps(&steps);
            let checked = round(config, &cluster, &history, number, steps).await;
            // All faults of earlier rounds are over, so an error means that the cluster has not recovered.
            let findings = checked.unwrap_or_else(|error| vec![Finding::new("recovery", format!("{error:#}"))]);
            let records = history.end_round()?;
            report.add(&records, findings);
            eprintln!("round {number}: {}", report.last_round());
            if report.has_findings() {
                break;
            }
            if history.origin().elapsed() + config.round > config.time {
                if report.has_enough_operations() || extra_rounds == MAX_EXTRA_ROUNDS {
                    break;
                }
                extra_rounds += 1;
                eprintln!("Too few operations were acknowledged so far; adding a round.");
            }
        }
        anyhow::Ok(())
    };
    match interrupt.run_until_cancelled(work).await {
        Some(done) => done?,
        None => {
            // The last round cannot be checked: a read may have seen a write that is still in progress, and so has no record.
            history.end_round()?;
            report.interrupt();
        }
    }
    report.finish();
    if report.has_findings() {
        copy_logs(&cluster, &config.history);
    }
    Ok(report)
}

/// Copies the logs of all processes to the directory of the history.
fn copy_logs(cluster: &Cluster, history: &Path) {
    let members = cluster.members.iter().chain([&cluster.spare]).map(|member| &member.process);
    for process in members.chain(cluster.nodes.iter().map(|node| &node.process)).filter(|process| process.log().exists()) {
        let kept = history.with_file_name(format!("{}.log", process.name));
        if let Err(error) = std::fs::copy(process.log(), &kept) {
            eprintln!("trireme-jepsen: failed to copy {}: {error}", kept.display());
        }
    }
}

/// Runs one round. Returns the findings that the history does not show. The checkers find the others.
///
/// The workloads run while the faults are injected. Then the cluster is healed, the workloads stop, and the members' states are
/// compared. The round's data is cleaned up only if there are no findings, so that a failure can be examined.
async fn round(
    config: &RunConfig,
    cluster: &Arc<Cluster>,
    history: &HistoryWriter,
    number: u64,
    steps: Vec<ScheduledFault>,
) -> Result<Vec<Finding>> {
    let namespace = format!("round-{number}");
    let prefix = format!("{namespace}/");
    let mut kubernetes = Vec::new();
    if config.workloads.iter().any(|workload| workload.needs_kubernetes()) {
        for member in cluster.masters() {
            kubernetes.push(cluster.kubernetes(member).await?);
        }
        create_namespace(&kubernetes, &namespace).await?;
    }
    if config.workloads.contains(&Workload::Zones) {
        workloads::zones::prepare(&kubernetes[0], cluster.nodes.len()).await?;
    }
    history.write(Record::Round { number, began_us: history.now_us(), prefix: prefix.clone() });
    let changes = Arc::new(Changes::begin(cluster.access.clone(), history.clone()).await?);
    let first_revision = changes.read().await?;
    let stop = CancellationToken::new();
    let shared = Round {
        access: cluster.access.clone(),
        members: cluster.members[cluster.masters()].iter().map(|member| member.name.clone()).collect(),
        kubernetes: kubernetes.clone().into(),
        history: history.clone(),
        seed: config.run.seed ^ number,
        prefix,
        namespace,
        clients_each: config.clients_each,
        pause: config.pause,
        stop: stop.clone(),
    };
    let mut clients = start(&config.workloads, &shared, cluster);
    let context = FaultContext {
        cluster: cluster.clone(),
        changes: changes.clone(),
        history: history.clone(),
        fault_lock: Arc::default(),
        findings: Arc::default(),
    };
    changes.read_during(inject_faults(&context, steps, config.round)).await;
    let mut findings = std::mem::take(&mut *context.findings.lock());
    match nemeses::exited_members(cluster).await {
        Ok(dead) => findings.extend(dead.into_iter().map(|what| Finding::new("processes", what))),
        Err(error) => findings.push(Finding::new("recovery", format!("{error:#}"))),
    }
    if let Err(error) = nemeses::heal(cluster).await {
        findings.push(Finding::new("recovery", format!("the cluster does not recover after the faults: {error:#}")));
    }
    sleep(TIME_AFTER_RECOVERY).await;
    stop.cancel();
    findings.extend(wait_for_workloads(&mut clients).await);
    if let Err(error) = compare_members(cluster, &changes, history).await {
        findings.push(Finding::new("equal state", format!("failed to compare the members: {error:#}")));
    }
    findings.extend(find_panics(cluster));
    if findings.is_empty() {
        findings.extend(clean_up(&shared, &kubernetes).await);
        compact_earlier_rounds(cluster, first_revision).await;
    }
    Ok(findings)
}

/// A master compacts the history only after it has run for five minutes, and the faults restart every master sooner. Without
/// this, the state grows until a member's disk cannot hold a snapshot beside it.
async fn compact_earlier_rounds(cluster: &Cluster, first_revision: i64) {
    if cluster.software != Software::Elsewhere {
        // This fails if a fault has compacted further already. After any other failure, the next round covers it.
        let _ = cluster.client(0).compact(first_revision).await;
    }
}

fn start(workloads: &[Workload], round: &Round, cluster: &Arc<Cluster>) -> JoinSet<(Workload, Result<()>)> {
    let mut clients = JoinSet::new();
    for workload in workloads.iter().copied() {
        let round = round.clone();
        let cluster = cluster.clone();
        clients.spawn(async move {
            let done = match workload {
                Workload::Registers => workloads::registers::run(round).await,
                Workload::Sets => workloads::sets::run(round).await,
                Workload::Locks => workloads::locks::run(round).await,
                Workload::Leases => workloads::leases::run(round).await,
                Workload::Watches => workloads::watches::run(round).await,
                Workload::Objects => workloads::objects::run(round).await,
                Workload::ObjectWatches => workloads::object_watches::run(round).await,
                Workload::Pods => workloads::pods::run(round).await,
                Workload::Zones => workloads::zones::run(round).await,
                Workload::Volumes => workloads::volumes::run(round, cluster).await,
            };
            (workload, done)
        });
    }
    clients
}

/// Injects the faults, each at its time. Returns when all are over and the length of the round has passed.
async fn inject_faults(context: &FaultContext, steps: Vec<ScheduledFault>, length: Duration) {
    let began = Instant::now();
    let mut faults = JoinSet::new();
    for step in steps {
        let context = context.clone();
        faults.spawn(async move {
            sleep_until(began + step.at).await;
            nemeses::inject(&context, &step).await;
        });
    }
    while let Some(ended) = faults.join_next().await {
        if let Err(error) = ended {
            eprintln!("trireme-jepsen: a fault panicked: {error}");
        }
    }
    sleep_until(began + length).await;
}

/// Waits until the workloads, which have been told to stop, have ended.
async fn wait_for_workloads(clients: &mut JoinSet<(Workload, Result<()>)>) -> Vec<Finding> {
    let deadline = Instant::now() + WORKLOADS_TIMEOUT;
    let mut findings = Vec::new();
    loop {
        let what = match tokio::time::timeout_at(deadline, clients.join_next()).await {
            Ok(None) => return findings,
            Ok(Some(Ok((_, Ok(()))))) => continue,
            Ok(Some(Ok((workload, Err(error))))) => format!("{workload:?}: {error:#}"),
            Ok(Some(Err(error))) => format!("a workload failed: {error}"),
            Err(_) => {
                clients.abort_all();
                format!("a workload has not ended within {WORKLOADS_TIMEOUT:?}")
            }
        };
        findings.push(Finding::new("workloads", what));
    }
}

/// Records all changes until now, and the state of every master at the same revision. The leader compares a tie-breaker's
/// state with its own.
async fn compare_members(cluster: &Cluster, changes: &Changes, history: &HistoryWriter) -> Result<()> {
    let revision = changes.read().await?;
    for (position, member) in cluster.members[cluster.masters()].iter().enumerate() {
        let hash = within(TIMEOUT, "a member returns its hash", || async {
            let client = cluster.client(position);
            match client.own_revision().await? {
                own if own < revision => Err(anyhow!("it is at revision {own}, not {revision}")),
                _ => Ok(client.hash(revision).await?),
            }
        })
        .await
        .with_context(|| member.name.clone())?;
        history.write(Record::State { member: member.name.clone(), revision, hash });
    }
    Ok(())
}

/// Finds processes whose logs show a panic.
fn find_panics(cluster: &Cluster) -> Vec<Finding> {
    let processes = cluster.members.iter().map(|member| &member.process).chain(cluster.nodes.iter().map(|node| &node.process));
    let failed = processes.filter_map(|process| {
        let log = String::from_utf8_lossy(&std::fs::read(process.log()).unwrap_or_default()).into_owned();
        let line = log.lines().find(|line| line.contains(PANIC_TEXT))?.to_owned();
        Some(Finding::new("processes", format!("{}: {line}", process.name)))
    });
    failed.collect()
}

async fn create_namespace(masters: &[kube::Client], name: &str) -> Result<()> {
    let namespace: Namespace = serde_json::from_value(json!({ "metadata": { "name": name } }))?;
    let namespace = &namespace;
    within(TIMEOUT, "a namespace is created", || async move {
        match Api::all(masters[0].clone()).create(&PostParams::default(), namespace).await {
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
            created => created.map(drop),
        }
    })
    .await
}

/// Deletes the data of the round, so that the store stays small.
async fn clean_up(round: &Round, kubernetes: &[kube::Client]) -> Option<Finding> {
    let cleared = async {
        let client = crate::client::Client::new(&round.access, 0)?;
        for prefix in [round.prefix.clone(), format!("{}{}", workloads::watches::ROOT, round.prefix)] {
            let client = &client;
            let prefix = prefix.as_str();
            within(TIMEOUT, "keys are deleted", || async move { client.delete_all(prefix).await }).await?;
        }
        let Some(master) = kubernetes.first() else { return Ok(()) };
        let namespaces: Api<Namespace> = Api::all(master.clone());
        let config_maps = Api::namespaced(master.clone(), &round.namespace);
        within(NAMESPACE_DELETION_TIMEOUT, "the round's namespace is deleted", || async {
            workloads::objects::release_all(&config_maps).await?;
            match namespaces.delete(&round.namespace, &DeleteParams::default()).await {
                Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
                Ok(left) => Err(anyhow!("it is still there: {:?}", left.left().and_then(|namespace| namespace.status))),
                Err(error) => Err(error.into()),
            }
        })
        .await
    };
    let error: anyhow::Error = cleared.await.err()?;
    Some(Finding::new("cleanup", format!("{error:#}")))
}
