//! `trireme bench scale`: starts a cluster with thousands of hollow nodes on this machine, and takes it through the [`phases`].

pub mod args;
pub mod cost;
pub mod fleet;
mod html;
mod limits;
mod observer;
mod phases;
mod probe;
mod results;
mod sampler;
pub mod soak;
mod testbed;
mod workload;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use trireme_output::{OutputFormat, remark, say};

use self::{args::ScaleArgs, phases::Run, results::Results, testbed::Testbed};
use crate::measure::until_signal;

/// Also after a failure or a signal, it reports what was measured and deletes the cluster.
///
/// # Errors
/// When the run fails, or the SLO did not hold.
pub async fn run(args: ScaleArgs) -> Result<()> {
    if let [first, second] = &args.compare[..] {
        say!("{}", results::comparison(&read(first)?, &read(second)?));
        return Ok(());
    }
    limits::check(&args)?;
    let dir = testbed::unused_dir(&args)?;
    let mut results = Results::new(&args);
    // A path that cannot be written is better found now.
    write(&results, &args.report)?;
    let measured = until_signal(async {
        let testbed = Testbed::start(&args, dir, &[])?;
        let ended = Run::new(&args, &testbed)?.all_phases(&mut results).await;
        ended.inspect_err(|_| testbed.save_logs_beside(&args.report))
    })
    .await;
    results.error = measured.as_ref().err().map(|error| format!("{error:#}"));
    match args.output {
        OutputFormat::Table => say!("{}", results.table()),
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&results)?),
    }
    write(&results, &args.report)?;
    remark!("The report is in {0}.html and {0}.json.", args.report.display());
    measured?;
    let violations = results.violations();
    ensure!(violations.is_empty(), "the SLO did not hold: {}", violations.join("; "));
    remark!("The SLO held.");
    Ok(())
}

fn read(path: &Path) -> Result<Results> {
    let text = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_slice(&text).with_context(|| format!("{} is not a report of `trireme bench scale`", path.display()))
}

fn write(results: &Results, stem: &Path) -> Result<()> {
    for (extension, text) in [("json", serde_json::to_string_pretty(results)?), ("html", html::page(results))] {
        let path = format!("{}.{extension}", stem.display());
        std::fs::write(&path, text).with_context(|| format!("cannot write {path}"))?;
    }
    Ok(())
}
