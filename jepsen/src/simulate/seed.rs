//! Runs one seed in this process.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result};
use futures::FutureExt;
use tokio_util::sync::CancellationToken;
use trireme_simulator::{Host, cpu_time};
use trireme_storage::planted_bug;

use super::{
    args::{DEFAULT_TIME, SimulateArgs},
    outcome::{BrokenPromise, InjectedStep, SeedOutcome},
    plan::Plan,
};
use crate::{
    cluster::{Clocks, Cluster, Disks, KEPT_ENTRIES, Placement, Pool, SNAPSHOT_ENTRIES, Shape, Software},
    history::{FORMAT, Run},
    report::{self, Report},
    run::{self, RunConfig},
    simulated::{Environment, Subnet},
};

const MAX_ROUND: Duration = Duration::from_secs(60);
const PACE: f64 = 0.7;
/// Between two requests of a client. Requests take most of the simulator's time.
const PAUSE: Duration = Duration::from_millis(50);
/// Faults that damage data run alone, and wait for a recovery. So a round can take several times as long as planned.
const TIME_LIMIT_FACTOR: u32 = 20;
/// More than all timeouts at the end of a round together.
const TIME_LIMIT_MARGIN: Duration = Duration::from_secs(1200);

/// Writes the history and the report to `output`, which must be an absolute path.
pub fn run(args: &SimulateArgs, seed: u64, output: &Path) -> Result<SeedOutcome> {
    fs::create_dir_all(output).with_context(|| format!("cannot create {}", output.display()))?;
    if let Some(bug) = &args.plant {
        planted_bug::plant(bug)?;
    }
    let Plan { masters, faults, workloads } = Plan::new(args, seed);
    let command = format!("trireme-jepsen {}", args.for_seed(seed).join(" "));
    let mut outcome =
        SeedOutcome { seed, command: command.clone(), masters, workloads: workloads.clone(), ..SeedOutcome::default() };
    let time = args.time.unwrap_or(DEFAULT_TIME);
    let config = RunConfig {
        run: Run { format: FORMAT, seed, command, software: format!("trireme {} in the simulator", env!("CARGO_PKG_VERSION")) },
        faults,
        only_steps: args.only_steps.clone(),
        workloads,
        time,
        round: time.min(MAX_ROUND),
        pace: PACE,
        clients_each: 1,
        pause: PAUSE,
        history: output.join("history.jsonl"),
    };
    let limit = time.saturating_mul(TIME_LIMIT_FACTOR).saturating_add(TIME_LIMIT_MARGIN);
    let _environment = Environment::enter()?;
    let has_tie_breaker = args.tie_breaker;
    let finished = trireme_simulator::run(seed, limit, move |own| run_cluster(own, masters, has_tie_breaker, config).boxed());
    outcome.cpu_seconds = cpu_time().as_secs_f64();
    match finished {
        Ok(finished) => {
            outcome.trace = Some(format!("{:016x}", finished.trace));
            outcome.simulated_seconds = finished.simulated.as_secs_f64();
            add_report(&mut outcome, &finished.result?, &output.join("report.html"))?;
        }
        Err(error) => outcome.findings.push(BrokenPromise { checker: "progress".to_owned(), what: error.to_string() }),
    }
    Ok(outcome)
}

async fn run_cluster(own: Host, masters: u8, has_tie_breaker: bool, config: RunConfig) -> Result<Report> {
    let shape = Shape {
        software: Software::Trireme("trireme".into()),
        members: usize::from(masters) + usize::from(has_tie_breaker),
        has_tie_breaker,
        placement: Placement::Simulated(Subnet::new(&own)),
        // A simulated machine has its own disk and clock in any case.
        disks: Disks::Shared,
        clocks: Clocks::Shared,
        pools: vec![Pool::Pods, Pool::Zones, Pool::Idle],
        snapshot_entries: SNAPSHOT_ENTRIES,
        kept_entries: KEPT_ENTRIES,
        environment: Vec::new(),
    };
    run::run(&config, Cluster::new(&shape)?, CancellationToken::new()).await
}

fn add_report(outcome: &mut SeedOutcome, report: &Report, page: &Path) -> Result<()> {
    outcome.operations = report.acknowledged();
    outcome.steps = report.steps().iter().map(|step| InjectedStep { number: step.number, fault: step.fault }).collect();
    for finding in report.first_findings() {
        outcome.findings.push(BrokenPromise { checker: finding.checker.to_owned(), what: finding.what.clone() });
    }
    fs::write(page, report::render(report)).with_context(|| format!("cannot write {}", page.display()))?;
    outcome.report = Some(page.to_owned());
    Ok(())
}
