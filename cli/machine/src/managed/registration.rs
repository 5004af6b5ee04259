//! Keeps the masters' record of this machine current. A cluster that was restored from a snapshot may have an outdated one, or none.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use k8s_openapi::api::core::v1::Node;
use tokio::{sync::watch, time::sleep};
use tracing::warn;
use trireme_controlloop::{Change, Informer, meta::name};
use trireme_network::NodeNetwork;
use trireme_placement::{nodes::internal_addresses, zones::zone_label};

use crate::{
    description::Description,
    https::Refusal,
    joining::{
        client::{CONTACTS_FILE, MastersClient},
        messages::Admission,
    },
    services::remove,
    settings::Chosen,
};

const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Masters of release 0.3.0 do not know the request, and a machine that was removed is refused.
const RETRY_PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(300);

/// Returns when the masters have accepted what this machine is.
pub(super) async fn register() -> Admission {
    loop {
        match register_once().await {
            Ok(admission) => return admission,
            Err(error) => {
                warn!("failed to register this machine with the masters; retrying: {error:#}");
                sleep(if Refusal::is_final(&error) { RETRY_PAUSE_AFTER_REFUSAL } else { RETRY_PAUSE }).await;
            }
        }
    }
}

async fn register_once() -> Result<Admission> {
    let description = Description::load_existing()?;
    let registration = description.registration(Chosen::of_this_machine()?.second_address());
    let admission = MastersClient::of_this_machine().await?.register(&registration).await?;
    if !description.machine.role.is_voter() {
        remove(CONTACTS_FILE)?;
    }
    Ok(admission)
}

/// Registers now, and whenever the node's Node is replaced or gets another address or zone, as after a restore. Runs until it is
/// dropped.
pub async fn keep_registered(own_name: String, nodes: Arc<Informer<Node>>, network: Option<Arc<NodeNetwork>>) {
    let (sender, mut identity) = watch::channel(None);
    nodes.on_change(move |change| {
        let node = change.object();
        if name(&node.metadata) == own_name && !matches!(change, Change::Deleted(_)) {
            let now = Some((node.metadata.uid.clone(), internal_addresses(node).next(), zone_label(node).to_owned()));
            sender.send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
        }
    });
    nodes.synced().await;
    loop {
        identity.mark_unchanged();
        let admission = tokio::select! {
            admission = register() => admission,
            Ok(()) = identity.changed() => continue,
        };
        if let Some(network) = &network
            && let Err(error) = network.set_service_ranges(admission.ranges.services).await
        {
            warn!(%error, "failed to set the route to the cluster IPs; retrying later");
        }
        if identity.changed().await.is_err() {
            return;
        }
    }
}
