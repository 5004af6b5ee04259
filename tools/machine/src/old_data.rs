//! The data of a master from before a recovery. They may hold writes that the recovered cluster lacks, so only `reset` deletes them.

use std::fs;

use anyhow::{Context, Result};
use trireme_consensus::{LOG_FOLDER, STATE_FOLDER};
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::create_private_folder;

use crate::services::Service;

/// Moves the log and the state into a new folder inside the data folder, which may be a disk of its own. The master must not run.
pub fn put_aside() -> Result<()> {
    let data = Service::Master.data_dir();
    let aside = data.join(format!("before-recovery-{}", SystemClock.now().as_millisecond()));
    for part in [LOG_FOLDER, STATE_FOLDER].into_iter().filter(|part| data.join(part).exists()) {
        create_private_folder(&aside)?;
        fs::rename(data.join(part), aside.join(part)).with_context(|| format!("cannot move data to {}", aside.display()))?;
    }
    if aside.exists() {
        say!("This master's earlier data are in {}. Delete them when you no longer need them.", aside.display());
    }
    Ok(())
}
