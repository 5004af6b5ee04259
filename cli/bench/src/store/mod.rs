//! `trireme bench store`: runs loads against one store, or alternately against two.

mod keys;
mod metrics;
mod scenario;
mod target;
mod upkeep;
mod watchers;

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use http::Uri;
use nix::unistd::Pid;
use rand::{Rng, SeedableRng, rngs::StdRng};
use trireme_output::{MAX_DURATION_SECONDS, OutputFormat, remark};
use trireme_transport::{certificates::TlsPaths, tls};

use self::{
    scenario::{SCENARIOS, Scenario},
    target::TargetStore,
    watchers::Clock,
};
use crate::{
    cpu::cpu_seconds,
    measure::{
        self,
        load::LoadSettings,
        report::{self, Figure, Figures, Report},
    },
};

const MEBIBYTE: f64 = 1_048_576.0;

#[derive(Debug, Args)]
pub struct StoreArgs {
    /// The client URLs of the store's members, `https://host:port`.
    #[arg(long, required = true, value_delimiter = ',', value_name = "URL")]
    endpoints: Vec<Uri>,
    /// The store's name in the report.
    #[arg(long, default_value = "trireme")]
    name: String,
    /// The client URLs of a second store to compare with. Each workload runs against the first store, then against the second.
    #[arg(long, value_delimiter = ',', value_name = "URL")]
    against: Vec<Uri>,
    /// The second store's name in the report.
    #[arg(long, default_value = "etcd")]
    against_name: String,
    /// The CA certificate that signed the servers' certificates.
    #[arg(long, value_name = "FILE")]
    cacert: PathBuf,
    /// The client's certificate.
    #[arg(long, value_name = "FILE")]
    cert: PathBuf,
    /// The client's key.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Run only these workloads. `puts` selects every workload whose name starts with `puts-`.
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    only: Vec<String>,
    /// How many times each workload runs. The report shows medians.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// How long each workload is measured, in seconds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    seconds: u64,
    /// The size of values, in bytes.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    value_bytes: u32,
    /// The number of connections to each member.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..))]
    connections: u32,
    /// Write this many keys first, and keep them at the end. Without `--only`, no workloads run.
    #[arg(long, value_name = "COUNT")]
    fill: Option<u64>,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
}

/// Runs the loads and prints the report.
pub async fn run(args: StoreArgs) -> Result<()> {
    let selected = measure::select(SCENARIOS.into(), &args.only, |scenario| scenario.name)?;
    let paths = TlsPaths { ca: args.cacert.clone(), certificate: args.cert.clone(), key: args.key.clone() };
    let connections = usize::try_from(args.connections)?;
    let mut targets = vec![TargetStore::open(&args.name, &args.endpoints, tls::client(&paths)?, connections).await?];
    if !args.against.is_empty() {
        targets.push(TargetStore::open(&args.against_name, &args.against, tls::client(&paths)?, connections).await?);
    }
    let settings = LoadSettings {
        value: incompressible(usize::try_from(args.value_bytes)?),
        warm_up: Duration::from_secs(1),
        duration: Duration::from_secs(args.seconds),
    };
    let runs_loads = args.fill.is_none() || !args.only.is_empty();
    let mut keys = args.fill.unwrap_or(0);
    if runs_loads {
        keys = selected.iter().map(Scenario::keys_to_read).fold(keys, Ord::max);
    }
    for target in &targets {
        scenario::clear(target).await.with_context(|| format!("clearing {}", target.name))?;
        if keys > 0 {
            remark!("writing {keys} keys to {}", target.name);
            scenario::fill(target, keys, &settings.value).await.with_context(|| format!("filling {}", target.name))?;
        }
    }
    if !runs_loads {
        return Ok(());
    }
    let clock = Arc::new(Clock::new());
    let mut report = Report::default();
    for scenario in &selected {
        let mut rounds = vec![Vec::new(); targets.len()];
        for round in 1..=args.rounds {
            for (target, rounds) in targets.iter().zip(&mut rounds) {
                let figures = run_once(scenario, target, &settings, &clock).await;
                let figures = figures.with_context(|| format!("{} against {}", scenario.name, target.name))?;
                remark!("{} {round}/{}: {} {}", scenario.name, args.rounds, target.name, report::summary(&figures));
                rounds.push(figures);
            }
        }
        for (target, rounds) in targets.iter().zip(&rounds) {
            report.add(scenario.name, &target.name, rounds);
        }
    }
    if args.fill.is_none() {
        for target in &targets {
            scenario::clear(target).await?;
        }
    }
    report.print(args.output)
}

/// Random bytes, so that a store with compression has no advantage.
fn incompressible(length: usize) -> Bytes {
    let mut bytes = vec![0; length];
    StdRng::seed_from_u64(1).fill_bytes(&mut bytes);
    bytes.into()
}

/// Runs a load once, and measures what it cost.
async fn run_once(scenario: &Scenario, target: &TargetStore, settings: &LoadSettings, clock: &Arc<Clock>) -> Result<Figures> {
    let before = target.usage().await?;
    let own_before = cpu_seconds(Pid::this())?;
    let measurement = scenario.run(target, settings, clock).await?;
    let after = target.usage().await?;
    let own_after = cpu_seconds(Pid::this())?;
    // The resource usage includes the warm-up.
    let measured = (settings.warm_up + settings.duration).as_secs_f64() / settings.duration.as_secs_f64();
    let operations = measurement.operations as f64 * measured;
    ensure!(operations > 0.0, "nothing was measured");
    let mut figures = measurement.figures();
    figures.extend([
        (Figure::ServerCpuMicroseconds, (after.cpu_seconds - before.cpu_seconds) * 1e6 / operations),
        (Figure::ClientCpuMicroseconds, (own_after - own_before) * 1e6 / operations),
        (Figure::Fsyncs, (after.fsyncs - before.fsyncs) / operations),
        (Figure::ResidentMebibytes, after.resident_bytes / MEBIBYTE),
        (Figure::DiskMebibytes, after.disk_bytes / MEBIBYTE),
    ]);
    Ok(figures)
}
