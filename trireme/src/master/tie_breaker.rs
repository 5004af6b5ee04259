//! A tie-breaker: only the member of the Raft group, without servers and control loops.

use std::net::SocketAddr;

use anyhow::Result;
use futures::future::OptionFuture;
use tokio_util::sync::CancellationToken;
use tracing::info;
use trireme_admin::installed::NODE_PORT;
use trireme_machine::managed::ManagedMember;
use trireme_transport::tls::reload_changed;

use super::{
    certificates::PeerCertificate,
    end::{End, wait_for_end},
    listeners::listen,
    member::{Contact, join_cluster},
    resources::MemberResources,
};
use crate::settings::MasterSettings;

/// Runs until `shutdown`, or until its store fails.
pub async fn run(
    settings: &MasterSettings,
    managed: Option<&ManagedMember>,
    resources: MemberResources,
    shutdown: &CancellationToken,
) -> Result<()> {
    let certificate = PeerCertificate::load(&settings.pki_dir)?;
    let contact = Contact::new(listen(settings.listen_peer)?, certificate.tls()?, Vec::new(), managed);
    let for_machine = managed.map(|_| listen(SocketAddr::new(settings.advertise_api.ip(), NODE_PORT))).transpose()?;
    let Some(consensus) = join_cluster(settings, contact, managed, resources, shutdown).await? else { return Ok(()) };
    info!(name = settings.name, zone = settings.zone, "tie-breaker is running");

    let serving =
        managed.zip(for_machine).map(|(managed, listener)| managed.serve_as_tie_breaker(listener, &consensus, shutdown));
    let end = tokio::select! {
        end = wait_for_end(&consensus, managed, shutdown) => Ok(end),
        Some(Err(error)) = OptionFuture::from(serving) => Err(error),
        () = reload_changed(vec![certificate.watched(consensus.clone())], shutdown.clone()) => Ok(End::Shutdown),
    };
    info!(?end, "stopping");
    consensus.shutdown().await;
    end?.into_result(&consensus)
}
