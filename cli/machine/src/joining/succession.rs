//! Finds out whether `trireme recover` has replaced this member's group. Two members of the old group that come back would
//! otherwise form a quorum, and serve old objects to the same nodes.
//!
//! A recovered cluster has the id of its predecessor, with the time of the recovery after it.

use std::{net::SocketAddr, time::Duration};

use futures::future::join_all;
use jiff::Timestamp;
use tokio::time::{sleep, timeout};
use tracing::warn;
use trireme_admin::installed::{self, API_PORT, Master};
use trireme_consensus::{Consensus, GroupMember};

use super::{
    client,
    messages::{GREETING, Greeting},
    server::serving_masters,
};
use crate::certificates::own_ca_bundle;

const SEPARATOR: &str = "-r";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The id that `init` has chosen, and the time of the last recovery.
fn split(cluster_id: &str) -> (&str, i64) {
    let parts = cluster_id.rsplit_once(SEPARATOR).and_then(|(origin, time)| Some((origin, time.parse().ok()?)));
    parts.unwrap_or((cluster_id, 0))
}

pub(crate) fn origin(cluster_id: &str) -> &str {
    split(cluster_id).0
}

pub(crate) fn successor(cluster_id: &str, now: Timestamp) -> String {
    let (origin, recovered) = split(cluster_id);
    format!("{origin}{SEPARATOR}{}", now.as_second().max(recovered + 1))
}

pub(crate) fn replaces(newer: &str, older: &str) -> bool {
    origin(newer) == origin(older) && split(newer).1 > split(older).1
}

pub(crate) fn is_recovered(cluster_id: &str) -> bool {
    origin(cluster_id) != cluster_id
}

/// The API of a master that belongs to a successor of this cluster, among the masters that this machine has heard of.
pub(crate) async fn find_successor(cluster_id: &str) -> Option<SocketAddr> {
    find_among(installed::masters().unwrap_or_default(), cluster_id).await
}

pub(crate) async fn wait_for_successor(cluster_id: &str) -> SocketAddr {
    loop {
        if let Some(successor) = find_successor(cluster_id).await {
            return successor;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn find_among(masters: Vec<Master>, cluster_id: &str) -> Option<SocketAddr> {
    let addresses = masters.iter().map(|master| master.address).chain(client::contacts());
    let requests: Vec<_> = addresses.map(|address| if_successor(SocketAddr::new(address, API_PORT), cluster_id)).collect();
    join_all(requests).await.into_iter().flatten().next()
}

async fn if_successor(api: SocketAddr, cluster_id: &str) -> Option<SocketAddr> {
    let server = client::master(api, &own_ca_bundle().ok()?).ok()?;
    let greeting: Greeting = timeout(RESPONSE_TIMEOUT, server.get(GREETING)).await.ok()?.ok()?;
    replaces(&greeting.cluster_id, cluster_id).then_some(api)
}

/// Keeps the file of masters current. Returns when a successor has replaced this member's cluster.
pub(crate) async fn watch(consensus: &Consensus, cluster_id: &str, own: &Master) {
    let mut saved = installed::masters().unwrap_or_default();
    loop {
        let mut masters = serving_masters(consensus, own).await;
        masters.sort_by(|one, other| (one.name != own.name, &one.name).cmp(&(other.name != own.name, &other.name)));
        if !masters.is_empty() && masters != saved {
            match installed::save_masters(&masters) {
                Ok(()) => saved = masters,
                Err(error) => warn!("failed to save the list of masters; retrying: {error:#}"),
            }
        }
        let probes: Vec<_> = consensus.status().members.into_iter().map(|member| if_silent(consensus, member)).collect();
        if find_among(join_all(probes).await.into_iter().flatten().collect(), cluster_id).await.is_some() {
            return;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn if_silent(consensus: &Consensus, listed: GroupMember) -> Option<Master> {
    match timeout(RESPONSE_TIMEOUT, consensus.peer_status(listed.member_id)).await {
        Ok(Ok(_)) => None,
        _ => Master::with_peer_address(&listed.member.name, &listed.member.address),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_cluster_replaces_its_predecessors_even_if_the_clock_went_back() {
        let first = successor("1f2e", Timestamp::from_second(500).unwrap());
        let second = successor(&first, Timestamp::from_second(100).unwrap());
        assert_eq!([&*first, &second], ["1f2e-r500", "1f2e-r501"]);
        assert!(replaces(&first, "1f2e") && replaces(&second, &first));
        assert!(!replaces(&first, &first) && !replaces(&first, &second) && !replaces(&second, "other"));
    }
}
