//! The command line of `trireme-jepsen`.

use std::{
    path::{Path, PathBuf},
    process::{Command, ExitCode},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, Parser, Subcommand, ValueEnum, builder::PossibleValuesParser};
use tokio::{
    runtime::Runtime,
    signal::unix::{SignalKind, signal},
};
use tokio_util::sync::CancellationToken;
use trireme_storage::planted_bug;

use crate::{
    access::{Access, Files},
    arguments::{name, new_seed, parse_time},
    capabilities::{Capabilities, Store},
    cluster::{
        Clocks, Cluster, Disks, KEPT_ENTRIES, Placement, Pool, SNAPSHOT_ENTRIES, Shape, Software, ZONES, fake_time_library,
    },
    fault::{Fault, Requirement},
    history,
    history::{FORMAT, Record, Run},
    nemeses::relay,
    report,
    report::Report,
    run::{RunConfig, run},
    simulate::{self, SimulateArgs},
    workloads::Workload,
};

/// The environment variable that switches on a planted bug in a member. See `trireme/src/fail_points.rs`.
const PLANTED_BUG: &str = "TRIREME_PLANTED_BUG";
/// The environment variable that makes a killed member lose its unsynced data, as in a power cut. See
/// `trireme/src/fail_points.rs`.
const POWER_CUTS: &str = "TRIREME_POWER_CUTS";
const INTERRUPTED_EXIT_CODE: u8 = 130;

/// Inject faults into a cluster and check that it keeps its guarantees.
#[derive(Debug, Parser)]
#[command(name = "trireme-jepsen", version)]
pub struct Cli {
    #[command(subcommand)]
    command: Commands,
}

#[derive(Debug, Subcommand)]
enum Commands {
    /// Start a cluster, run clients while faults are injected, and check what the clients saw.
    Run(Box<RunArgs>),
    /// Run a whole cluster in this process, with simulated time, networks and disks. The same seed gives the same run.
    Simulate(Box<SimulateArgs>),
    /// Check the history of an earlier run again.
    Check(CheckArgs),
    #[command(hide = true)]
    Relay(relay::RelayArgs),
}

/// How long a run takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Profile {
    /// Less than a minute: each short fault once.
    Smoke,
    /// Half an hour.
    Standard,
    /// As long as `--time` says.
    Soak,
}

#[derive(Debug, Args)]
struct RunArgs {
    #[arg(long, value_enum, default_value_t = Profile::Smoke)]
    profile: Profile,
    /// How long faults are injected: `90s`, `30m`, `8h`. A run with fewer than 1,000 acknowledged operations adds up to four
    /// rounds [default: depends on the profile].
    #[arg(long, value_parser = parse_time, required_if_eq("profile", "soak"))]
    time: Option<Duration>,
    /// Seed for the choice of faults and requests. The same seed repeats a run as far as timing allows [default: random].
    #[arg(long)]
    seed: Option<u64>,
    /// The faults to choose from, separated by commas [default: all that are possible on this machine].
    #[arg(long, value_enum, value_delimiter = ',')]
    faults: Vec<Fault>,
    /// Inject no faults.
    #[arg(long, conflicts_with = "faults")]
    no_faults: bool,
    /// What clients do, separated by commas [default: all workloads that the store supports; with `smoke`, not `volumes`].
    #[arg(long, value_enum, value_delimiter = ',')]
    workloads: Vec<Workload>,
    /// The store to start.
    #[arg(long, value_enum, default_value_t = Store::Trireme)]
    store: Store,
    /// Run two masters and a tie-breaker, with nodes only in the two masters' zones.
    #[arg(long, conflicts_with_all = ["store", "endpoints"])]
    tie_breaker: bool,
    /// The binary to start [default: `TRIREME_BIN`, or else `bin/trireme` of the workspace; for etcd, `etcd`].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Test a store that already runs: the URLs of its etcd API, separated by commas. Only faults that need nothing but this API
    /// are possible.
    #[arg(long, value_delimiter = ',', value_name = "URLS", conflicts_with_all = ["store", "binary"])]
    endpoints: Vec<String>,
    /// The CA certificate to verify the endpoints with.
    #[arg(long, value_name = "FILE", requires = "endpoints")]
    cacert: Option<PathBuf>,
    #[arg(long, value_name = "FILE", requires_all = ["cacert", "key"])]
    cert: Option<PathBuf>,
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// The directory for the history and the report [default: `trireme-jepsen-` and the seed].
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Enable a known bug in the masters, to see whether the checks find it. Needs a binary that was built for tests.
    #[arg(long, value_name = "BUG", value_parser = PossibleValuesParser::new(planted_bug::NAMES), conflicts_with = "endpoints")]
    plant: Option<String>,
}

#[derive(Debug, Args)]
struct CheckArgs {
    /// The `history.jsonl` of the run.
    history: PathBuf,
    /// Where to write the report [default: `report.html` beside the history].
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// The settings of a profile.
struct ProfileSettings {
    time: Duration,
    round: Duration,
    pace: f64,
    clients_each: usize,
    pause: Duration,
}

impl Profile {
    fn settings(self, time: Option<Duration>) -> ProfileSettings {
        let minute = Duration::from_secs(60);
        let (default, round, pace) = match self {
            Self::Smoke => (minute * 2 / 3, minute * 2 / 3, 0.45),
            Self::Standard => (30 * minute, minute, 1.0),
            Self::Soak => (minute, minute, 1.0),
        };
        let time = time.unwrap_or(default);
        ProfileSettings { time, round: round.min(time), pace, clients_each: 2, pause: Duration::from_millis(20) }
    }
}

impl Cli {
    /// Runs the command.
    ///
    /// # Errors
    /// When the command fails. Findings are no error; they give the exit code 1.
    pub fn run(self) -> Result<ExitCode> {
        match self.command {
            Commands::Run(args) => start_runtime()?.block_on(async { args.run(interrupt_on_signals()?).await }),
            Commands::Simulate(args) => simulate::run(&args),
            Commands::Check(args) => check(&args),
            Commands::Relay(args) => start_runtime()?.block_on(relay::run(args)).map(|()| ExitCode::SUCCESS),
        }
    }
}

/// The first signal stops a run and cleans up. The second one exits at once, and the next run cleans up.
fn interrupt_on_signals() -> std::io::Result<CancellationToken> {
    let interrupt = CancellationToken::new();
    for kind in [SignalKind::interrupt(), SignalKind::terminate()] {
        let mut signals = signal(kind)?;
        let interrupt = interrupt.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                if interrupt.is_cancelled() {
                    std::process::exit(INTERRUPTED_EXIT_CODE.into());
                }
                eprintln!("Interrupted. Stopping all processes.");
                interrupt.cancel();
            }
        });
    }
    Ok(interrupt)
}

impl RunArgs {
    fn access(&self) -> Result<Access> {
        let endpoints = self.endpoints.clone();
        match &self.cacert {
            None => Ok(Access::plain(endpoints)),
            Some(ca) => {
                let identity = self.cert.as_deref().zip(self.key.as_deref());
                Access::with_tls(endpoints, Files { ca, identity })
            }
        }
    }

    fn software(&self) -> Result<Software> {
        Ok(match (self.store, &self.binary) {
            (Store::Trireme, Some(binary)) => {
                ensure!(binary.is_file(), "{} does not exist", binary.display());
                Software::Trireme(std::path::absolute(binary)?)
            }
            (Store::Trireme, None) => Software::Trireme(trireme_localcluster::harness::binary()?),
            (Store::Etcd, binary) => Software::Etcd(binary.clone().unwrap_or_else(|| "etcd".into())),
        })
    }

    fn cluster(&self, capabilities: Capabilities, faults: &[Fault], workloads: &[Workload]) -> Result<(Cluster, String)> {
        if !capabilities.is_ours {
            return Ok((Cluster::elsewhere(self.access()?)?, self.endpoints.join(", ")));
        }
        let software = self.software()?;
        let version = version(&software)?;
        let needs = |requirement: Requirement| faults.iter().any(|fault| fault.requirement() == requirement);
        let mut environment = Vec::new();
        let mut pools = Vec::new();
        if self.store == Store::Trireme {
            pools.push(Pool::Pods);
            if workloads.contains(&Workload::Zones) {
                pools.push(Pool::Zones);
            }
            if workloads.contains(&Workload::Volumes) {
                pools.push(Pool::Volumes);
            }
            if has_fail_points(&software)? {
                // With simulated power cuts, a member keeps unsynced data in memory. A full disk would lose this data, too, so
                // the state engine cannot have both faults.
                let engines = if needs(Requirement::Disks) { "log" } else { "log,state" };
                environment.push((POWER_CUTS.to_owned(), engines.to_owned()));
            } else {
                eprintln!("The binary has no fail points, so kills do not lose unsynced data as power cuts do.");
            }
            environment.extend(self.plant.clone().map(|bug| (PLANTED_BUG.to_owned(), bug)));
        }
        let shape = Shape {
            members: ZONES,
            has_tie_breaker: self.tie_breaker,
            placement: if capabilities.is_root { Placement::Machines } else { Placement::Loopback },
            disks: if needs(Requirement::Disks) { Disks::Own } else { Disks::Shared },
            clocks: if needs(Requirement::Clocks) { Clocks::Own } else { Clocks::Shared },
            pools,
            snapshot_entries: SNAPSHOT_ENTRIES,
            kept_entries: KEPT_ENTRIES,
            environment,
            software,
        };
        Ok((Cluster::new(&shape)?, version))
    }

    async fn run(self, interrupt: CancellationToken) -> Result<ExitCode> {
        let capabilities = Capabilities {
            is_root: nix::unistd::geteuid().is_root(),
            has_clocks: fake_time_library().is_some(),
            has_strace: trireme_localcluster::harness::run("strace", &["--version"]).is_ok(),
            store: self.store,
            is_ours: self.endpoints.is_empty(),
        };
        let mut faults = if self.no_faults { Vec::new() } else { capabilities.choose_faults(&self.faults)? };
        if self.faults.is_empty() && self.profile == Profile::Smoke {
            // They would take most of its time.
            faults.retain(|fault| !fault.damages_data() && !fault.partitions_zones());
        }
        let has_kubernetes = capabilities.is_ours && self.store == Store::Trireme;
        if let Some(workload) = self.workloads.iter().find(|workload| workload.needs_kubernetes() && !has_kubernetes) {
            bail!("the workload `{}` needs the Kubernetes API of masters that this program has started", name(*workload));
        }
        let mut workloads = self.workloads.clone();
        if workloads.is_empty() {
            workloads = Workload::value_variants().to_vec();
            workloads.retain(|workload| has_kubernetes || !workload.needs_kubernetes());
            // One fencing would take most of its time.
            workloads.retain(|workload| self.profile != Profile::Smoke || *workload != Workload::Volumes);
        }
        let seed = self.seed.unwrap_or_else(new_seed);
        let output = self.output.clone().unwrap_or_else(|| format!("trireme-jepsen-{seed}").into());
        std::fs::create_dir_all(&output).with_context(|| format!("cannot create {}", output.display()))?;
        let (cluster, software) = self.cluster(capabilities, &faults, &workloads)?;
        let settings = self.profile.settings(self.time);
        let config = RunConfig {
            run: Run { format: FORMAT, seed, command: command_with_seed(seed), software },
            faults,
            only_steps: Vec::new(),
            workloads,
            time: settings.time,
            round: settings.round,
            pace: settings.pace,
            clients_each: settings.clients_each,
            pause: settings.pause,
            history: output.join("history.jsonl"),
        };
        eprintln!("Seed {seed}. Writing the history and the report to {}.", output.display());
        let report = run(&config, cluster, interrupt.clone()).await?;
        let failed = publish(&report, &output.join("report.html"))?;
        Ok(if interrupt.is_cancelled() { ExitCode::from(INTERRUPTED_EXIT_CODE) } else { failed })
    }
}

/// This command line, with the seed added.
fn command_with_seed(seed: u64) -> String {
    let mut words: Vec<String> = std::env::args().collect();
    if let Some(program) = words.first_mut() {
        *program = "trireme-jepsen".to_owned();
    }
    if !words.iter().any(|word| word == "--seed" || word.starts_with("--seed=")) {
        words.extend(["--seed".to_owned(), seed.to_string()]);
    }
    words.join(" ")
}

fn output_of(software: &Software, arguments: &[&str]) -> Result<String> {
    let program = software.program();
    let output = Command::new(program).args(arguments).output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The version that the binary prints.
fn version(software: &Software) -> Result<String> {
    let argument = match software {
        Software::Trireme(_) => "version",
        Software::Etcd(_) | Software::Elsewhere => "--version",
    };
    let text = output_of(software, &[argument])?;
    text.lines().next().map(str::to_owned).with_context(|| format!("{} prints no version", software.program().display()))
}

/// Whether the binary was built for tests.
fn has_fail_points(software: &Software) -> Result<bool> {
    let text = output_of(software, &["version", "--output", "json"])?;
    Ok(serde_json::from_str::<serde_json::Value>(&text).is_ok_and(|version| version["failPoints"] == true))
}

/// Prints the result and writes the report.
fn publish(report: &Report, path: &Path) -> Result<ExitCode> {
    for finding in report.first_findings() {
        eprintln!("{}: {}", finding.checker, finding.what);
    }
    for note in report.notes() {
        eprintln!("{note}");
    }
    std::fs::write(path, report::render(report)).with_context(|| format!("cannot write {}", path.display()))?;
    println!("{}\nReport: {}", report.summary_line(), path.display());
    Ok(if report.has_findings() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn check(args: &CheckArgs) -> Result<ExitCode> {
    let mut report: Option<Report> = None;
    for round in history::read(&args.history)? {
        let records = round?;
        if report.is_none() {
            let Some(Record::Run(run)) = records.first() else {
                bail!("{} does not start with a run record", args.history.display())
            };
            ensure!(
                run.format == FORMAT,
                "{} has format {}, and this program reads {FORMAT}",
                args.history.display(),
                run.format
            );
            report = Some(Report::new(run.clone()));
        }
        report.as_mut().context("the report was just created")?.add(&records, Vec::new());
    }
    let mut report = report.with_context(|| format!("{} is empty", args.history.display()))?;
    report.finish();
    let path = args.report.clone().unwrap_or_else(|| args.history.with_file_name("report.html"));
    publish(&report, &path)
}

fn start_runtime() -> Result<Runtime> {
    Runtime::new().context("cannot start the async runtime")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(line: &str) -> String {
        Cli::try_parse_from(line.split(' ')).expect_err(line).to_string()
    }

    #[test]
    fn a_wrong_name_gets_a_suggestion() {
        assert!(refused("trireme-jepsen run --faults kil,pause").contains("'kill'"));
        assert!(refused("trireme-jepsen run --workloads register").contains("'registers'"));
        assert!(refused("trireme-jepsen run --plant log/unsynce").contains("'log/unsynced'"));
        assert!(refused("trireme-jepsen run --profile soak").contains("--time"));
    }

    #[test]
    fn times_have_a_unit() {
        assert_eq!(parse_time("90m"), Ok(Duration::from_secs(5400)));
        for wrong in ["", "90", "m", "0s", "-1s", "1d", "99999999999999999999h"] {
            assert_eq!(parse_time(wrong).unwrap_err().text, wrong);
        }
    }
}
