//! The locks that keep commands and changes on this machine from working at the same time.

use std::{fs::File, path::Path};

use anyhow::{Context, Result};
use trireme_system::spawn_blocking;
use trireme_transport::certificates::create_private_dir;

/// Has the locks, and a file with the outcome of each change.
pub const DIR: &str = "/run/trireme-changes";
const CHANGE_LOCK: &str = ".lock";

pub fn open(name: &str) -> Result<File> {
    create_private_dir(Path::new(DIR))?;
    let path = Path::new(DIR).join(name);
    File::options().create(true).append(true).open(&path).with_context(|| format!("cannot open {}", path.display()))
}

/// Waits until no change is in progress. No other change starts while the file is open.
pub async fn acquire() -> Result<File> {
    let file = open(CHANGE_LOCK)?;
    spawn_blocking(move || file.lock().map(|()| file)).await?.context("cannot wait for the change that is in progress")
}

pub fn is_free() -> Result<bool> {
    Ok(open(CHANGE_LOCK)?.try_lock().is_ok())
}
