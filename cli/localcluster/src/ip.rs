//! Runs `ip` (iproute2).

use anyhow::{Context, Result, bail};
use tokio::process::Command;

/// Runs `ip` and returns what it prints.
pub async fn ip(arguments: &[&str]) -> Result<String> {
    let output = Command::new("ip").args(arguments).output().await.context("cannot run `ip`; install the package iproute2")?;
    if !output.status.success() {
        bail!("`ip {}`: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
