//! What `trireme bench store` and `trireme bench api` share: connections, clients that send requests, and the report.

pub mod connection;
pub mod load;
pub mod report;

use anyhow::{Result, ensure};

/// The loads that `--only` selects. A name selects itself and all names that continue it after a dash.
///
/// # Errors
/// When a name selects nothing.
pub fn select<L>(loads: Vec<L>, only: &[String], name: fn(&L) -> &str) -> Result<Vec<L>> {
    let selects =
        |prefix: &str, load: &L| name(load).strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'));
    ensure!(
        only.iter().all(|prefix| loads.iter().any(|load| selects(prefix, load))),
        "--only chooses no load; there are {}",
        loads.iter().map(name).collect::<Vec<_>>().join(", ")
    );
    Ok(loads.into_iter().filter(|load| only.is_empty() || only.iter().any(|prefix| selects(prefix, load))).collect())
}
