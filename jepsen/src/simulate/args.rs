//! The flags of `trireme-jepsen simulate`.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, bail};
use clap::{Args, ValueEnum, builder::PossibleValuesParser};
use trireme_storage::planted_bug;

use crate::{
    arguments::{name, parse_time},
    fault::Fault,
    workloads::Workload,
};

pub const DEFAULT_TIME: Duration = Duration::from_secs(40);

#[derive(Clone, Debug, Args)]
pub struct SimulateArgs {
    /// The seed, which determines the whole run [default: random, and 1 for a scenario].
    #[arg(long)]
    pub seed: Option<u64>,
    /// Run this many seeds, from `--seed` on, and keep the reports of those that fail.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: Option<u64>,
    /// How many seeds run at once [default: the number of CPUs].
    #[arg(long, value_name = "COUNT", requires = "seeds", value_parser = clap::value_parser!(u16).range(1..))]
    pub jobs: Option<u16>,
    /// For how much simulated time faults are injected: `90s`, `30m`, `8h` [default: 40s].
    #[arg(long, value_parser = parse_time)]
    pub time: Option<Duration>,
    /// The number of masters [default: 3 or 5, by the seed].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(3..=9))]
    pub masters: Option<u8>,
    /// Run two masters and a tie-breaker, with nodes only in the two masters' zones.
    #[arg(long, conflicts_with = "masters")]
    pub tie_breaker: bool,
    /// The faults to choose from, separated by commas [default: some of them, by the seed].
    #[arg(long, value_enum, value_delimiter = ',')]
    pub faults: Vec<Fault>,
    /// Inject no faults.
    #[arg(long, conflicts_with_all = ["faults", "only_steps"])]
    pub no_faults: bool,
    /// Inject only these steps of the seed's schedule of faults, separated by commas. The first step is 1.
    #[arg(long, value_name = "NUMBERS", value_delimiter = ',', conflicts_with = "seeds")]
    pub only_steps: Vec<usize>,
    /// What clients do, separated by commas [default: some workloads, by the seed].
    #[arg(long, value_enum, value_delimiter = ',')]
    pub workloads: Vec<Workload>,
    /// Enable a known bug in the masters, to see whether the checks find it.
    #[arg(long, value_name = "BUG", value_parser = PossibleValuesParser::new(planted_bug::NAMES))]
    pub plant: Option<String>,
    /// After a failure, do not search for a smaller set of faults that causes it.
    #[arg(long)]
    pub no_shrink: bool,
    /// Run your own zones, manifests and faults from a YAML file, and print ready replicas and failed requests for each second.
    #[arg(long, value_name = "FILE",
          conflicts_with_all = ["seeds", "time", "masters", "tie_breaker", "faults", "no_faults", "only_steps", "workloads", "plant", "no_shrink"])]
    pub scenario: Option<PathBuf>,
    /// The directory for the history, the report and the logs [default: `trireme-jepsen-` and the seed; none for a scenario].
    #[arg(long, value_name = "DIR")]
    pub output: Option<PathBuf>,
    /// Print the result as JSON. With `--seeds`, print one line for each seed.
    #[arg(long)]
    pub json: bool,
}

impl SimulateArgs {
    pub(super) fn check(&self) -> Result<()> {
        if let Some(fault) = self.faults.iter().find(|fault| fault.needs_real_files()) {
            bail!("the fault `{fault}` needs real files; use `trireme-jepsen run`");
        }
        if self.workloads.contains(&Workload::Volumes) {
            bail!("the workload `volumes` needs a real provider plugin; use `trireme-jepsen run`");
        }
        Ok(())
    }

    /// The arguments that determine the run of `seed`.
    pub(super) fn for_seed(&self, seed: u64) -> Vec<String> {
        let steps: Vec<String> = self.only_steps.iter().map(ToString::to_string).collect();
        let flags = [
            ("--seed", seed.to_string()),
            ("--time", self.time.map(|time| format!("{}s", time.as_secs())).unwrap_or_default()),
            ("--masters", self.masters.map(|count| count.to_string()).unwrap_or_default()),
            ("--faults", names(&self.faults)),
            ("--only-steps", steps.join(",")),
            ("--workloads", names(&self.workloads)),
            ("--plant", self.plant.clone().unwrap_or_default()),
        ];
        let mut words = vec!["simulate".to_owned()];
        for (flag, value) in flags {
            if !value.is_empty() {
                words.extend([flag.to_owned(), value]);
            }
        }
        if self.tie_breaker {
            words.push("--tie-breaker".to_owned());
        }
        if self.no_faults {
            words.push("--no-faults".to_owned());
        }
        words
    }
}

fn names(values: &[impl ValueEnum]) -> String {
    values.iter().cloned().map(name).collect::<Vec<_>>().join(",")
}
