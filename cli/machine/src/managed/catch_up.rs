//! Makes the changes that a machine has missed, when it responds again.
//!
//! Every master tries this, because the leader may be the one with the old binary. The lock for changes of machines keeps them
//! from working at the same time, and from disturbing a command.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, bail};
use futures::future::join_all;
use tokio::time::sleep;
use tracing::{debug, error, info};
use trireme_admin::installed::{self, Master};
use trireme_consensus::Consensus;
use trireme_storage::model::Revision;

use crate::{
    binary,
    cluster::Cluster,
    control::messages::Pending,
    control::{
        client::MachineClient,
        messages::{Change, Reconfiguration, Status},
    },
    joining::pending,
};

/// A change waits for one interval at least, so that the command which has recorded it can finish.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Runs until it is dropped.
pub async fn run(consensus: &Consensus) {
    let mut seen_before: BTreeMap<String, Revision> = BTreeMap::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let mut waiting = pending::all(consensus).await.unwrap_or_default();
        waiting.retain(|_, pending| pending.failure.is_none());
        let seen_now = waiting.iter().map(|(name, pending)| (name.clone(), pending.revision)).collect();
        waiting.retain(|name, pending| seen_before.get(name) == Some(&pending.revision));
        seen_before = seen_now;
        if !waiting.is_empty()
            && let Err(error) = catch_up_all(consensus, &waiting).await
        {
            debug!("cannot change the machines that have missed a change now: {error:#}");
        }
    }
}

/// Applies the changes that machines have missed, one machine at a time and under the cluster's lock. Machines that do not
/// respond are skipped. A failure is recorded with the pending change, unless the machine has gone away during the attempt.
async fn catch_up_all(consensus: &Consensus, waiting: &BTreeMap<String, Pending>) -> Result<()> {
    let cluster = Cluster::connect()?;
    let machines = cluster.machines().await?;
    for client in &machines {
        let name = &client.machine.name;
        // A master cannot watch its own restart.
        if *name == cluster.own.name {
            continue;
        }
        let Some(pending) = waiting.get(name) else { continue };
        if client.statuses().await.is_err() {
            continue;
        }
        let work = async {
            // Another master may have had the lock first.
            let is_current = pending::all(consensus).await?.get(name) == Some(pending);
            if !is_current || !may_change(&cluster, &machines, client, pending).await {
                return Ok(());
            }
            let failure = match catch_up(&machines, client, pending).await {
                Ok(()) => None,
                // It is off again, so the attempt does not count.
                Err(error) if !client.is_reachable().await => return Err(error),
                Err(error) => Some(format!("{error:#}")),
            };
            match &failure {
                None => info!(name, "a machine has caught up with the changes that it had missed"),
                Some(failure) => error!(name, failure, "failed to make the changes that a machine has missed"),
            }
            Ok(pending::finish(consensus, name, pending, failure).await?)
        };
        cluster.exclusively(work).await?;
    }
    Ok(())
}

fn has_masters_binary(client: &MachineClient) -> bool {
    client.pending.as_ref().is_none_or(|pending| !pending.binary)
}

/// A member of the Raft group restarts only while all others respond. A binary is passed on only if the masters agree on it,
/// which they do not after an upgrade that was interrupted.
async fn may_change(cluster: &Cluster, machines: &[MachineClient], client: &MachineClient, pending: &Pending) -> bool {
    let voters: Vec<&MachineClient> = machines.iter().filter(|other| other.machine.role.is_voter()).collect();
    let requests: Vec<_> = voters.iter().map(|voter| voter.statuses()).collect();
    let own_digest = binary::own_digest().await.ok();
    for (voter, statuses) in voters.iter().zip(join_all(requests).await) {
        let is_own = voter.machine.name == cluster.own.name;
        let differs = |status: &Status| {
            status.version != binary::VERSION
                || (status.processor == std::env::consts::ARCH && Some(&status.digest) != own_digest)
        };
        match statuses {
            Err(_) if client.machine.role.is_voter() => return false,
            _ if pending.binary && is_own && !has_masters_binary(voter) => return false,
            Ok(statuses) if pending.binary && has_masters_binary(voter) && statuses.iter().any(differs) => return false,
            _ => {}
        }
    }
    true
}

async fn catch_up(machines: &[MachineClient], client: &MachineClient, pending: &Pending) -> Result<()> {
    if pending.binary {
        replace_binary(machines, client).await?;
    }
    if !pending.masters && pending.reconfiguration.is_none() {
        return Ok(());
    }
    let mut change: Reconfiguration = pending.reconfiguration.clone().unwrap_or_default();
    if pending.masters && !client.machine.role.has_master() {
        change.masters = installed::masters()?.iter().map(Master::api).collect();
    }
    client.change(&Change::Reconfigure(change)).await
}

async fn replace_binary(machines: &[MachineClient], client: &MachineClient) -> Result<()> {
    let statuses = client.statuses().await?;
    let processor = &statuses.first().context("the machine has no service")?.processor;
    if processor == std::env::consts::ARCH {
        let digest = binary::own_digest().await?;
        if statuses.iter().all(|status| status.digest == *digest) {
            return Ok(());
        }
        client.send_binary(binary::as_body(binary::OWN).await?, digest).await?;
        return client.change(&Change::RunNext).await;
    }
    if statuses.iter().all(|status| status.version == binary::VERSION) {
        return Ok(());
    }
    for source in machines.iter().filter(|source| has_masters_binary(source)) {
        let of_source = source.statuses().await.unwrap_or_default();
        if let Some(status) =
            of_source.first().filter(|status| status.processor == *processor && status.version == binary::VERSION)
        {
            client.send_binary(source.fetch_binary().await?, &status.digest).await?;
            return client.change(&Change::RunNext).await;
        }
    }
    bail!("no machine has version {} for {processor}; run `trireme upgrade` with a binary for each architecture", binary::VERSION)
}
