//! `trireme bench scheduler`: the scheduler alone, on one thread and without I/O.

mod devices;
mod simulation;
mod workload;

use anyhow::{Context, Result};
use clap::{Args, value_parser};
use trireme_output::{OutputFormat, remark};

use self::{simulation::Simulation, workload::Workload};
use crate::measure::{
    self,
    report::{self, Report},
};

#[derive(Debug, Args)]
pub struct SchedulerArgs {
    /// The sizes of the cluster, separated by commas.
    #[arg(long, value_name = "COUNTS", value_delimiter = ',', default_value = "500,5000,15000",
          value_parser = value_parser!(u32).range(3..=100_000))]
    nodes: Vec<u32>,
    /// How many pods to schedule in each run. Fewer if the workload does not fit the cluster.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    pods: u32,
    /// Run only these workloads, separated by commas [default: all].
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    only: Vec<String>,
    /// How many times each workload runs. The report shows medians.
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    output: OutputFormat,
}

pub fn run(args: &SchedulerArgs) -> Result<()> {
    let mut report = Report::default();
    for workload in measure::select(Workload::all()?, &args.only, |workload| &workload.name)? {
        for &nodes in &args.nodes {
            let rounds =
                (0..args.rounds).map(|seed| Ok(Simulation::measure(&workload, nodes, args.pods, seed.into())?.figures()));
            let rounds: Vec<_> = rounds.collect::<Result<_>>().with_context(|| format!("{} on {nodes} nodes", workload.name))?;
            for figures in &rounds {
                remark!("{}: {nodes} nodes {}", workload.name, report::summary(figures));
            }
            report.add(&workload.name, &format!("{nodes} nodes"), &rounds);
        }
    }
    report.print(args.output)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_workload_binds_all_its_measured_pods() {
        for workload in Workload::all().unwrap() {
            let measured =
                Simulation::measure(&workload, 30, 600, 0).unwrap_or_else(|error| panic!("{}: {error}", workload.name));
            assert_eq!(measured.operations, u64::from(workload.measured.count(30)), "{}", workload.name);
        }
    }
}
