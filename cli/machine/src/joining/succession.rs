//! Stops the masters of a group that `trireme recover` has replaced. Two of them that come back would otherwise form a quorum, and
//! serve old objects to the same nodes.
//!
//! A recovered cluster has the id of its predecessor, with the time of the recovery after it.

use std::{sync::Arc, time::Duration};

use anyhow::{Error, Result, anyhow};
use futures::future::join_all;
use jiff::Timestamp;
use tokio::time::{sleep, timeout};
use tracing::warn;
use trireme_admin::installed::{self, Master};
use trireme_consensus::Consensus;

use super::{
    client,
    messages::{GREETING, Greeting},
    server::members,
};

const SEPARATOR: &str = "-r";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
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

/// Fails if one of the masters that this one last knew belongs to a successor of its cluster.
pub async fn check(cluster_id: &str) -> Result<()> {
    check_among(&installed::masters().unwrap_or_default(), cluster_id).await
}

async fn check_among(masters: &[Master], cluster_id: &str) -> Result<()> {
    let ask = async |master: &Master| {
        let server = client::master(master.api(), &client::own_authorities().ok()?).ok()?;
        let greeting: Greeting = timeout(ANSWER_TIMEOUT, server.get(GREETING)).await.ok()?.ok()?;
        replaces(&greeting.cluster_id, cluster_id).then(|| master.name.clone())
    };
    match join_all(masters.iter().map(ask)).await.into_iter().flatten().next() {
        Some(name) => Err(anyhow!(
            "the cluster was recovered without this master; \
             on this machine, run the command that `trireme token` prints on {name}"
        )),
        None => Ok(()),
    }
}

/// Keeps the file of masters current. Returns when a successor has replaced this master's cluster.
pub async fn watch(consensus: Arc<Consensus>, cluster_id: &str, own_name: &str) -> Error {
    let mut saved = installed::masters().unwrap_or_default();
    loop {
        let mut masters = members(&consensus);
        masters.sort_by(|one, other| (one.name != own_name, &one.name).cmp(&(other.name != own_name, &other.name)));
        if !masters.is_empty() && masters != saved {
            match installed::save_masters(&masters) {
                Ok(()) => saved = masters,
                Err(error) => warn!("failed to save the list of masters; retrying: {error:#}"),
            }
        }
        let if_silent = async |listed: trireme_consensus::GroupMember| {
            let answer = timeout(ANSWER_TIMEOUT, consensus.peer_status(listed.member_id)).await;
            Master::with_peer_address(&listed.member.name, &listed.member.address).filter(|_| !matches!(answer, Ok(Ok(_))))
        };
        let silent: Vec<Master> =
            join_all(consensus.status().members.into_iter().map(if_silent)).await.into_iter().flatten().collect();
        if let Err(replaced) = check_among(&silent, cluster_id).await {
            return replaced;
        }
        sleep(CHECK_INTERVAL).await;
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
