//! `trireme-jepsen simulate`: the workloads, faults and checkers of a real run, on a cluster in the simulator.
//!
//! `plan.rs` decides what a seed stands for, and `seed.rs` runs it. A program can simulate only once, so `search.rs` starts this program
//! again for each further seed, and for each attempt to shrink a failure.

mod args;
mod outcome;
mod plan;
mod search;
mod seed;

use std::process::ExitCode;

use anyhow::Result;

pub use self::args::SimulateArgs;
use crate::{arguments::new_seed, scenario};

/// Call it before any async runtime exists.
///
/// # Errors
/// When the command fails. Findings are no error; they give the exit code 1.
pub fn run(args: &SimulateArgs) -> Result<ExitCode> {
    if let Some(file) = &args.scenario {
        return scenario::run(file, args.seed.unwrap_or(1), args.json, args.output.as_deref());
    }
    args.check()?;
    let seed = args.seed.unwrap_or_else(new_seed);
    let output = std::path::absolute(args.output.clone().unwrap_or_else(|| format!("trireme-jepsen-{seed}").into()))?;
    if let Some(count) = args.seeds {
        return search::try_seeds(args, seed..seed.saturating_add(count), &output);
    }
    let mut outcome = seed::run(args, seed, &output)?;
    if !outcome.findings.is_empty() && !args.no_shrink {
        outcome.shrunk = search::shrink(args, &outcome, &output)?;
    }
    outcome.print(args.json)?;
    Ok(if outcome.findings.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
