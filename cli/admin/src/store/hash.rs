//! `trireme store hash`: compares the hashes of what each master holds at one revision.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use comfy_table::{Table, presets};
use futures::future::join_all;
use serde::Serialize;
use tokio::time::{Instant, sleep};
use trireme_etcd::proto::etcdserverpb::HashKvRequest;
use trireme_output::{OutputFormat, say};

use super::args::HashArgs;
use crate::etcd_client::{Endpoint, EtcdClient};

/// Long, because the master reads its whole store.
const HASH_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a master may take to reach the revision.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const CATCH_UP_POLL: Duration = Duration::from_millis(50);

/// One master's hash, or why there is none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct MasterHash {
    master: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Debug, Serialize)]
struct Hashes {
    revision: i64,
    masters: Vec<MasterHash>,
}

pub async fn run(args: &HashArgs) -> Result<()> {
    compare(args.cluster.select()?.client(), args.revision, args.output).await
}

/// Prints the hash of every master, and fails unless all are the same.
pub async fn compare(client: &EtcdClient, revision: Option<i64>, output: OutputFormat) -> Result<()> {
    let revision = match revision {
        Some(revision) => revision,
        None => client.connect_to_any().await?.linearizable_revision().await?,
    };
    if revision == 0 {
        bail!("the store is empty");
    }
    let hashing = client.endpoints().iter().map(|endpoint| async {
        let (hash, error) = match fetch_hash(client, endpoint, revision).await {
            Ok(hash) => (Some(format!("{hash:08x}")), None),
            Err(error) => (None, Some(format!("{error:#}"))),
        };
        MasterHash { master: endpoint.name.clone(), hash, error }
    });
    let hashes = Hashes { revision, masters: join_all(hashing).await };
    match output {
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&hashes)?),
        OutputFormat::Table => say!("{}", table(&hashes)),
    }
    let agreement = check_agreement(&hashes)?;
    if output == OutputFormat::Table {
        say!("\n{agreement}");
    }
    Ok(())
}

/// Waits until a master has reached `revision`, and asks for its hash.
async fn fetch_hash(client: &EtcdClient, endpoint: &Endpoint, revision: i64) -> Result<u32> {
    let master = client.connect(endpoint).await?;
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        let reached = master.own_revision().await?;
        if reached >= revision {
            break;
        }
        if Instant::now() > deadline {
            bail!("{} is at revision {reached} of {revision}", master.name);
        }
        sleep(CATCH_UP_POLL).await;
    }
    Ok(master.call(HASH_TIMEOUT, master.maintenance().hash_kv(HashKvRequest { revision })).await?.hash)
}

/// Describes the agreement of all masters in one line, or fails if there is none.
fn check_agreement(hashes: &Hashes) -> Result<String> {
    let known: Vec<&str> = hashes.masters.iter().filter_map(|response| response.hash.as_deref()).collect();
    let first = known.first().context("no master returned its hash")?;
    let all = hashes.masters.len();
    let revision = hashes.revision;
    if known.iter().any(|hash| hash != first) {
        bail!("the masters hold different data at revision {revision}");
    }
    if known.len() < all {
        bail!("{} of {all} masters returned no hash at revision {revision}; the others hold the same data", all - known.len());
    }
    Ok(match all {
        1 => format!("One master holds this data at revision {revision}."),
        _ => format!("All {all} masters hold the same data at revision {revision}."),
    })
}

fn table(hashes: &Hashes) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_width(u16::MAX).set_header(["MASTER", "REVISION", "HASH"]);
    for response in &hashes.masters {
        let text = response.hash.clone().or_else(|| response.error.clone()).unwrap_or_default();
        table.add_row([response.master.clone(), hashes.revision.to_string(), text]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agreement(hashes: &[Option<&str>]) -> Result<String> {
        let response = |hash: &Option<&str>| MasterHash { master: "m".into(), hash: hash.map(str::to_owned), error: None };
        check_agreement(&Hashes { revision: 7, masters: hashes.iter().map(response).collect() })
    }

    #[test]
    fn masters_agree_only_if_all_of_them_give_the_same_hash() {
        assert_eq!(agreement(&[Some("a"), Some("a"), Some("a")]).unwrap(), "All 3 masters hold the same data at revision 7.");
        let reason = |hashes: &[Option<&str>]| agreement(hashes).unwrap_err().to_string();
        assert_eq!(reason(&[Some("a"), Some("b"), None]), "the masters hold different data at revision 7");
        assert_eq!(
            reason(&[Some("a"), Some("a"), None]),
            "1 of 3 masters returned no hash at revision 7; the others hold the same data"
        );
        assert_eq!(reason(&[None]), "no master returned its hash");
    }
}
