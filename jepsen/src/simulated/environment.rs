//! Prepares this program for its one simulation: a working directory, and a log for each simulated process.

use std::io::Write;

use anyhow::{Context, Result};
use tempfile::TempDir;
use tracing_subscriber::EnvFilter;
use trireme_simulator::Output;

const LOG_LEVEL: &str = "TRIREME_LOG_LEVEL";
const DEFAULT_LOG_LEVEL: &str = "info,openraft=warn";

/// The working directory of a simulation, with certificates and logs. All paths in a run are relative to it, so that its name cannot
/// influence the run. Dropping this returns to the former directory, and deletes it.
pub struct Environment {
    former: std::path::PathBuf,
    _directory: TempDir,
}

impl Environment {
    /// # Errors
    /// When no temporary directory can be created.
    pub fn enter() -> Result<Self> {
        let former = std::env::current_dir().context("cannot find the working directory")?;
        let directory = TempDir::with_prefix("trireme-simulation-").context("cannot create a temporary directory")?;
        std::env::set_current_dir(&directory).with_context(|| format!("cannot enter {}", directory.path().display()))?;
        trireme_transport::tls::install_provider();
        let filter = EnvFilter::try_new(std::env::var(LOG_LEVEL).as_deref().unwrap_or(DEFAULT_LOG_LEVEL)).context(LOG_LEVEL)?;
        tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(|| Output).init();
        // As in a real process, the message of a panic goes to its log, where the checks find it.
        std::panic::set_hook(Box::new(|panic| drop(writeln!(Output, "{panic}"))));
        Ok(Self { former, _directory: directory })
    }
}

impl Drop for Environment {
    fn drop(&mut self) {
        // The program has no further use for a directory that is gone.
        let _ = std::env::set_current_dir(&self.former);
    }
}
