//! Runs `nft` (nftables) in this machine's own network.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use tokio::{io::AsyncWriteExt, process::Command};

/// Applies the script as one transaction.
pub async fn nft(script: &str) -> Result<()> {
    let mut command = Command::new("nft");
    command.args(["-f", "-"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut nft = command.spawn().context("cannot run nft (package nftables)")?;
    if let Some(mut stdin) = nft.stdin.take() {
        stdin.write_all(script.as_bytes()).await?;
    }
    let output = nft.wait_with_output().await?;
    ensure!(output.status.success(), "nft: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

/// The table may not exist, and some machines have no `nft`.
pub async fn delete_table(family: &str, name: &str) {
    if let Err(error) = nft(&format!("delete table {family} {name}\n")).await {
        tracing::debug!("there was no table {family} {name} to delete: {error:#}");
    }
}
