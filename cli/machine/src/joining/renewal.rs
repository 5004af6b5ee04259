//! Renews the certificate of a node or a tie-breaker, which does not have the CA's key.

use std::{sync::atomic::Ordering, time::Duration};

use anyhow::{Context, Result};
use tokio::time::sleep;
use tracing::{info, warn};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::{
    Certificate, Credentials,
    renew::{FAILURES, Renewed},
};

use super::{
    client::MastersClient,
    messages::{RENEW, Renewal},
};
use crate::{
    certificates::files,
    certificates::own_ca_bundle,
    description::{Description, Role},
    settings::Chosen,
};

const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Runs until it is dropped. On a machine with a master, that master renews all certificates.
pub async fn renew_when_due() {
    while !files().key("ca").exists() {
        let pause = renew_if_due().await.unwrap_or_else(|error| {
            warn!("failed to renew this machine's certificate; retrying: {error:#}");
            FAILURES.fetch_add(1, Ordering::Relaxed);
            RETRY_PAUSE
        });
        sleep(pause).await;
    }
}

fn certificate_name(role: Role) -> &'static str {
    if role == Role::TieBreaker { "peer" } else { "node" }
}

/// Returns how long to wait until the next check.
async fn renew_if_due() -> Result<Duration> {
    let role = Description::load_existing()?.machine.role;
    let certificate = Certificate::parse(&files().read(certificate_name(role))?.certificate)?;
    let now = SystemClock.now();
    // A certificate that expires with its CA cannot be extended.
    let is_last = certificate.not_after >= Certificate::parse(&own_ca_bundle()?)?.not_after;
    if certificate.is_due(now) && !is_last {
        renew().await?;
        info!("renewed this machine's certificate");
    }
    let next_due_seconds = (!is_last).then(|| certificate.lifetime().until_due(certificate.left_seconds(now)));
    Ok(Renewed { next_due_seconds, ..Renewed::default() }.pause())
}

/// This works with an expired certificate too.
pub(crate) async fn renew() -> Result<()> {
    let description = Description::load_existing()?;
    let request = Renewal { proof: description.proof(), second_address: Chosen::of_this_machine()?.second_address() };
    let masters = MastersClient::of_this_machine().await?;
    let credentials: Credentials = masters.post_once(RENEW, &request).await.context("no master renewed the certificate")?;
    let _lock = files().lock()?;
    files().write(certificate_name(description.machine.role), &credentials)
}
