//! The result of one seed, as `--json` prints it.

use std::path::PathBuf;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::{fault::Fault, workloads::Workload};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SeedOutcome {
    pub seed: u64,
    /// A hash of all packets and their times. `None` if the run did not come to its end.
    pub trace: Option<String>,
    /// The command that repeats the run.
    pub command: String,
    pub masters: u8,
    pub workloads: Vec<Workload>,
    /// The faults that were injected, in the order of the schedule.
    pub steps: Vec<InjectedStep>,
    pub operations: u64,
    pub simulated_seconds: f64,
    pub cpu_seconds: f64,
    /// The first few of each checker.
    pub findings: Vec<BrokenPromise>,
    pub report: Option<PathBuf>,
    /// A run with fewer faults that fails in the same way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<Box<SeedOutcome>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InjectedStep {
    /// For `--only-steps`.
    pub number: usize,
    pub fault: Fault,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BrokenPromise {
    pub checker: String,
    pub what: String,
}

impl SeedOutcome {
    pub fn print(&self, as_json: bool) -> Result<()> {
        if as_json {
            println!("{}", serde_json::to_string(self)?);
            return Ok(());
        }
        for finding in &self.findings {
            println!("{}: {}", finding.checker, finding.what);
        }
        let verdict = if self.findings.is_empty() { "Every promise was kept" } else { "Promises were broken" };
        let Self { operations, masters, simulated_seconds, cpu_seconds, .. } = self;
        println!("{verdict}: {operations} acknowledged operations, {} faults, {masters} masters.", self.steps.len());
        let trace = self.trace.as_deref().unwrap_or("incomplete");
        println!("Simulated {simulated_seconds:.0} s in {cpu_seconds:.1} s of CPU time. The trace is {trace}.");
        self.print_how_to_repeat();
        if let Some(shrunk) = &self.shrunk {
            let faults: Vec<String> = shrunk.steps.iter().map(|step| step.fault.to_string()).collect();
            match faults.len() {
                0 => println!("It also fails without any fault."),
                count => println!("It also fails with {count} of the faults: {}.", faults.join(", ")),
            }
            shrunk.print_how_to_repeat();
        }
        Ok(())
    }

    fn print_how_to_repeat(&self) {
        println!("To repeat the run: {}", self.command);
        if let Some(report) = &self.report {
            println!("Report: {}", report.display());
        }
    }
}
