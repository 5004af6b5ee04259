//! Runs `nft`, which sets nftables rules in the network namespace of this process.

use std::{io, process::Stdio, time::Duration};

use tokio::{io::AsyncWriteExt, process::Command};
use trireme_containers::network::NetworkError;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Whether the rules were set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Applied,
    /// There is no `nft` on this machine.
    NotInstalled,
}

/// Reads a part of the rules as JSON, without the elements of sets; `None` if it does not exist.
pub async fn list(what: &[&str]) -> Result<Option<serde_json::Value>, NetworkError> {
    let mut command = Command::new("nft");
    command.args(["--json", "--terse", "list"]).args(what).stdin(Stdio::null()).kill_on_drop(true);
    let output = match tokio::time::timeout(TIMEOUT, command.output()).await {
        Ok(Ok(output)) => output,
        Ok(Err(error)) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Ok(Err(error)) => return Err(NetworkError::io("cannot run nft")(error)),
        Err(_) => return Err(NetworkError::Invalid(format!("nft timed out after {TIMEOUT:?}"))),
    };
    if !output.status.success() {
        return Ok(None);
    }
    let parsed = serde_json::from_slice(&output.stdout);
    parsed.map(Some).map_err(|error| NetworkError::Invalid(format!("the output of nft is not valid JSON: {error}")))
}

/// Applies the script as one transaction.
///
/// # Errors
/// When `nft` refuses it, with its message.
pub async fn run(script: &str) -> Result<Status, NetworkError> {
    let mut command = Command::new("nft");
    command.args(["-f", "-"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Status::NotInstalled),
        Err(error) => return Err(NetworkError::io("cannot run nft")(error)),
    };
    let conversation = async {
        if let Some(mut input) = child.stdin.take() {
            input.write_all(script.as_bytes()).await.map_err(NetworkError::io("cannot communicate with nft"))?;
        }
        child.wait_with_output().await.map_err(NetworkError::io("cannot run nft"))
    };
    let output = tokio::time::timeout(TIMEOUT, conversation)
        .await
        .map_err(|_| NetworkError::Invalid(format!("nft timed out after {TIMEOUT:?}")))??;
    if output.status.success() {
        return Ok(Status::Applied);
    }
    Err(NetworkError::Invalid(format!("nft refused the rules: {}", String::from_utf8_lossy(&output.stderr).trim())))
}

/// Whether a table for both IP versions has this chain.
pub async fn has_chain(table: &str, chain: &str) -> bool {
    run(&format!("list chain inet {table} {chain}\n")).await.is_ok_and(|status| status == Status::Applied)
}

/// Reads counters of a table for both IP versions. Each of `metrics` has a name, a description, the counter, and `packets` or `bytes`.
/// Returns the name, the description and the value of those that exist.
pub async fn metrics(
    table: &str,
    metrics: &[(&'static str, &'static str, &str, &str)],
) -> Vec<(&'static str, &'static str, u64)> {
    let Ok(Some(listing)) = list(&["counters", "table", "inet", table]).await else { return Vec::new() };
    let counters = || listing["nftables"].as_array().into_iter().flatten().map(|object| &object["counter"]);
    let value = |counter: &str, field: &str| counters().find(|listed| listed["name"] == counter)?[field].as_u64();
    metrics.iter().filter_map(|(name, help, counter, field)| Some((*name, *help, value(counter, field)?))).collect()
}
