//! Masters that return with an empty disk, or with an earlier copy of their disk.
//!
//! Clients keep sending requests to such a master, so the checkers notice if it serves a second cluster or old data.

use anyhow::{Context, Result};

use super::{active_fault::ActiveFault, damage::REACTION_TIMEOUT, members::replace_damaged};
use crate::{
    cluster::{Cluster, FailPoints},
    wait::within,
};

/// What a master says that finds its data directory empty.
const NO_DATA: &str = "has no data";
/// What a master says that lacks entries which it had acknowledged.
const LOST_ENTRIES: &str = "has lost entries of the log";

/// The master must refuse to start.
pub async fn return_with_empty_disk(fault: &ActiveFault<'_>) -> Result<()> {
    let cluster = &fault.context.cluster;
    let position = fault.victim()?;
    let member = &cluster.members[position];
    member.process.kill().await?;
    member.delete_data()?;
    member.process.start(FailPoints::None)?;
    fault.wait(1.0).await;
    let stopped =
        within(REACTION_TIMEOUT, "a member stops", || async { member.process.has_ended().then_some(()).context("it runs") });
    if stopped.await.is_err() {
        fault.report(format!("{} runs although it has lost its data: {}", member.name, member.process.last_lines()));
    }
    fault.check_last_words(member, NO_DATA);
    replace_damaged(cluster, position).await
}

/// The master must stop if the leader knows what it had acknowledged. After an election no member knows, and it catches up.
pub async fn return_with_old_disk(fault: &ActiveFault<'_>) -> Result<()> {
    let cluster = &fault.context.cluster;
    let position = fault.victim()?;
    let member = &cluster.members[position];
    member.process.kill().await?;
    let earlier = member.copy_data().await?;
    member.process.start(FailPoints::None)?;
    fault.wait(0.5).await;

    member.process.kill().await?;
    // Raft cannot keep a write that only this master and one other have, if this one forgets it and then votes.
    wait_for_others(cluster, position).await?;
    member.restore_data(earlier).await?;
    member.process.start(FailPoints::None)?;
    fault.wait(0.5).await;
    fault.check_last_words(member, LOST_ENTRIES);
    replace_damaged(cluster, position).await
}

/// Waits until every member but one has all acknowledged writes.
async fn wait_for_others(cluster: &Cluster, except: usize) -> Result<()> {
    for other in cluster.others(except) {
        within(REACTION_TIMEOUT, "a member catches up", || cluster.check_is_current(other)).await?;
    }
    Ok(())
}
