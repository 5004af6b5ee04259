//! What the benchmarks of `trireme bench` share: connections, clients that send requests, and the report.

pub mod connection;
pub mod load;
pub mod report;

use anyhow::{Result, bail, ensure};
use tokio::signal::unix::{SignalKind, signal};

/// The loads that `--only` selects. A name selects itself and all names that continue it after a dash.
///
/// # Errors
/// When a name selects nothing.
pub fn select<L>(loads: Vec<L>, only: &[String], name: fn(&L) -> &str) -> Result<Vec<L>> {
    let selects =
        |prefix: &str, load: &L| name(load).strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'));
    ensure!(
        only.iter().all(|prefix| loads.iter().any(|load| selects(prefix, load))),
        "--only matches no load; the loads are {}",
        loads.iter().map(name).collect::<Vec<_>>().join(", ")
    );
    Ok(loads.into_iter().filter(|load| only.is_empty() || only.iter().any(|prefix| selects(prefix, load))).collect())
}

/// Runs `work`, and fails at SIGINT or SIGTERM.
pub async fn until_signal(work: impl Future<Output = Result<()>>) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        result = work => result,
        _ = interrupt.recv() => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
    }
}
