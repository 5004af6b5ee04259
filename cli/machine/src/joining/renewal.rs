//! Renews the certificate of a node on a machine without the authority's key.

use std::{path::Path, sync::atomic::Ordering, time::Duration};

use anyhow::{Result, bail};
use tokio::{net::lookup_host, time::sleep};
use tracing::{info, warn};
use trireme_admin::installed::PKI;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::{
    Certificate, Credentials, KeyFolder,
    renew::{FAILURES, Renewed},
};

use super::{
    client,
    messages::{RENEW, Renewal},
};
use crate::{description::Description, readiness::masters_of_node};

const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Runs until it is dropped. On a machine with a master, that master renews all certificates.
pub async fn renew_when_due() {
    let files = KeyFolder::new(Path::new(PKI));
    while !files.key("ca").exists() {
        let pause = renew_if_due(&files).await.unwrap_or_else(|error| {
            warn!("failed to renew the node's certificate; retrying: {error:#}");
            FAILURES.fetch_add(1, Ordering::Relaxed);
            RETRY_PAUSE
        });
        sleep(pause).await;
    }
}

/// Returns how long to wait until the next check.
async fn renew_if_due(files: &KeyFolder) -> Result<Duration> {
    let certificate = Certificate::parse(&files.read("node")?.certificate)?;
    let now = SystemClock.now();
    // A certificate that expires with its authority cannot be extended.
    let is_last = certificate.not_after >= Certificate::parse(&client::own_authorities()?)?.not_after;
    if certificate.is_due(now) && !is_last {
        renew().await?;
        info!("renewed the node's certificate");
    }
    let next_due_seconds = (!is_last).then(|| certificate.lifetime().until_due(certificate.left_seconds(now)));
    Ok(Renewed { next_due_seconds, ..Renewed::default() }.pause())
}

/// Asks one master after the other. This works with an expired certificate too.
pub(crate) async fn renew() -> Result<()> {
    let Description { machine, secret, .. } = Description::load_existing()?;
    let request = Renewal { name: machine.name, secret };
    let authorities = client::own_authorities()?;
    let mut failures = Vec::new();
    for master in masters_of_node()? {
        for address in lookup_host(&master).await.into_iter().flatten() {
            match client::master(address, &authorities)?.post::<Credentials>(RENEW, &request).await {
                Ok(credentials) => {
                    let files = KeyFolder::new(Path::new(PKI));
                    let _lock = files.lock()?;
                    return files.write("node", &credentials);
                }
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
    }
    failures.dedup();
    bail!("no master renewed the certificate: {}", failures.join("; "))
}
