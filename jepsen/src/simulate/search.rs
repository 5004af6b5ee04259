//! Searches for seeds that fail, and for the fewest faults with which a seed still fails. Each run is a process of its own.

use std::{
    fs,
    ops::Range,
    path::Path,
    process::{Command, ExitCode},
    sync::mpsc,
    thread,
};

use anyhow::{Context, Result};
use parking_lot::Mutex;

use super::{
    args::SimulateArgs,
    outcome::{BrokenPromise, SeedOutcome},
};

/// Shrinking gives up after this many runs, with the smallest failure so far.
const MAX_SHRINKING_RUNS: usize = 30;
const PROGRESS_EVERY_SEEDS: u64 = 100;

/// A process that crashes counts as a finding. Only a run with findings leaves files in `output`.
fn run_in_new_process(args: &SimulateArgs, seed: u64, output: &Path) -> Result<SeedOutcome> {
    let program = std::env::current_exe().context("cannot find this program's own binary")?;
    let words = args.for_seed(seed);
    let ended = Command::new(&program).args(&words).args(["--json", "--no-shrink", "--output"]).arg(output).output();
    let ended = ended.with_context(|| format!("cannot run {}", program.display()))?;
    let mut outcome = serde_json::from_slice(&ended.stdout).unwrap_or_else(|_| {
        let printed = String::from_utf8_lossy(&ended.stderr);
        let what = format!("the simulation ended with {}: {}", ended.status, printed.lines().next_back().unwrap_or_default());
        let findings = vec![BrokenPromise { checker: "progress".to_owned(), what }];
        SeedOutcome { seed, command: format!("trireme-jepsen {}", words.join(" ")), findings, ..SeedOutcome::default() }
    });
    if outcome.findings.is_empty() {
        outcome.report = None;
        fs::remove_dir_all(output).with_context(|| format!("cannot delete {}", output.display()))?;
    }
    Ok(outcome)
}

#[derive(Default)]
struct Totals {
    seeds: u64,
    failed: u64,
    faults: usize,
    simulated_seconds: f64,
    cpu_seconds: f64,
}

impl Totals {
    fn add(&mut self, outcome: &SeedOutcome) {
        self.seeds += 1;
        self.failed += u64::from(!outcome.findings.is_empty());
        self.faults += outcome.steps.len();
        self.simulated_seconds += outcome.simulated_seconds;
        self.cpu_seconds += outcome.cpu_seconds;
    }

    fn summary(&self) -> String {
        let Self { seeds, failed, faults, simulated_seconds, cpu_seconds } = self;
        format!(
            "{failed} of {seeds} seeds failed, with {faults} faults in all. Each second of CPU time simulated {:.1} s and {:.1} faults.",
            simulated_seconds / cpu_seconds,
            *faults as f64 / cpu_seconds
        )
    }
}

/// Runs each seed, and prints those that fail.
pub fn try_seeds(args: &SimulateArgs, seeds: Range<u64>, output: &Path) -> Result<ExitCode> {
    let jobs = args.jobs.map_or_else(trireme_system::cpu_count, usize::from);
    let seeds = &Mutex::new(seeds);
    let mut totals = Totals::default();
    thread::scope(|scope| {
        let (sender, outcomes) = mpsc::channel();
        for sender in std::iter::repeat_n(sender, jobs) {
            scope.spawn(move || {
                for seed in std::iter::from_fn(|| seeds.lock().next()) {
                    if sender.send(run_in_new_process(args, seed, &output.join(format!("seed-{seed}")))).is_err() {
                        return;
                    }
                }
            });
        }
        for outcome in outcomes {
            let outcome = outcome?;
            totals.add(&outcome);
            if args.json || !outcome.findings.is_empty() {
                outcome.print(args.json)?;
            }
            if totals.seeds.is_multiple_of(PROGRESS_EVERY_SEEDS) {
                eprintln!("So far, {}", totals.summary());
            }
        }
        anyhow::Ok(())
    })?;
    eprintln!("{}", totals.summary());
    // It stays if a seed has failed.
    let _ = fs::remove_dir(output);
    Ok(if totals.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns a run with fewer faults in which the same checker finds something, if there is one.
pub fn shrink(args: &SimulateArgs, failed: &SeedOutcome, output: &Path) -> Result<Option<Box<SeedOutcome>>> {
    if failed.steps.is_empty() {
        return Ok(None);
    }
    let Some(first) = failed.findings.first() else { return Ok(None) };
    eprintln!("Searching for fewer faults that cause the same failure. `--no-shrink` skips this.");
    let mut smallest: Option<Box<SeedOutcome>> = None;
    let mut runs = 0;
    let steps = failed.steps.iter().map(|step| step.number).collect();
    minimize(steps, |steps| {
        if runs == MAX_SHRINKING_RUNS {
            return Ok(false);
        }
        runs += 1;
        let mut fewer = SimulateArgs { only_steps: steps.to_vec(), ..args.clone() };
        if steps.is_empty() {
            fewer.no_faults = true;
            fewer.faults.clear();
        }
        let directory = output.join(format!("shrunk-{runs}"));
        let outcome = run_in_new_process(&fewer, failed.seed, &directory)?;
        let is_same_failure = outcome.findings.iter().any(|finding| finding.checker == first.checker);
        let discarded = if is_same_failure { smallest.replace(Box::new(outcome)) } else { Some(Box::new(outcome)) };
        if let Some(directory) = discarded.as_ref().and_then(|outcome| outcome.report.as_deref()?.parent()) {
            fs::remove_dir_all(directory).with_context(|| format!("cannot delete {}", directory.display()))?;
        }
        Ok(is_same_failure)
    })?;
    Ok(smallest)
}

/// Leaves out ever smaller parts of `steps` for as long as the rest `still_fails` (Zeller's delta debugging).
fn minimize(mut steps: Vec<usize>, mut still_fails: impl FnMut(&[usize]) -> Result<bool>) -> Result<Vec<usize>> {
    let mut part = steps.len();
    while part > 0 {
        let mut start = 0;
        while start < steps.len() {
            let end = steps.len().min(start + part);
            let rest = [&steps[..start], &steps[end..]].concat();
            if still_fails(&rest)? {
                steps = rest;
            } else {
                start = end;
            }
        }
        part /= 2;
    }
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_a_failure_needs_remain() {
        for needed in [&[][..], &[7], &[1, 12], &[3, 4, 9]] {
            let fails = |steps: &[usize]| Ok(needed.iter().all(|step| steps.contains(step)));
            assert_eq!(minimize((1..=12).collect(), fails).unwrap(), needed);
        }
    }
}
