//! Repeated operations that are harmless once: leader changes, compactions and snapshots.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use rand::RngExt;
use tokio::time::{Instant, sleep};
use trireme_etcd::proto::etcdserverpb::PutRequest;

use super::active_fault::ActiveFault;
use crate::{client::Client, cluster::FailPoints};

const LEADER_PERIOD: Duration = Duration::from_millis(700);
const COMPACTION_PERIOD: Duration = Duration::from_millis(400);
/// The pause between two snapshots.
const SNAPSHOT_PERIOD: Duration = Duration::from_millis(500);
/// More entries than the log keeps after a snapshot.
const MISSED_WRITES: usize = 400;
/// Concurrent writes share their syncs. One writer alone needs a minute for [`MISSED_WRITES`] on a busy machine.
const WRITERS: usize = 4;

impl ActiveFault<'_> {
    /// Returns a function that tells whether the fault's duration is over.
    fn timer(&self) -> impl Fn() -> bool + use<> {
        let end = Instant::now() + self.duration;
        move || Instant::now() >= end
    }
}

pub async fn move_leader(mut fault: ActiveFault<'_>) -> Result<()> {
    let cluster = fault.context.cluster.clone();
    let is_over = fault.timer();
    let mut moved = Ok(());
    let mut count = 0;
    while !is_over() {
        let target = fault.random.random_range(cluster.masters());
        let attempt = async {
            let id = cluster.client(target).status().await?.header.context("the response has no header")?.member_id;
            let leader = cluster.probable_leader().await?;
            if leader != target {
                cluster.client(leader).move_leader(id).await?;
                count += 1;
            }
            anyhow::Ok(())
        };
        moved = attempt.await;
        sleep(LEADER_PERIOD).await;
    }
    if count == 0 { moved.context("the leadership never moved") } else { Ok(()) }
}

pub async fn compact(mut fault: ActiveFault<'_>) -> Result<()> {
    let cluster = fault.context.cluster.clone();
    let is_over = fault.timer();
    while !is_over() {
        // Compacted history can no longer be read, so record it first.
        let revision = fault.context.changes.read().await?;
        let member = fault.random.random_range(cluster.masters());
        // If this fails, the next compaction covers it.
        let _ = cluster.client(member).compact(revision).await;
        sleep(COMPACTION_PERIOD).await;
    }
    Ok(())
}

pub async fn snapshot(fault: &ActiveFault<'_>) -> Result<()> {
    let cluster = &fault.context.cluster;
    let is_over = fault.timer();
    let victim = *fault.victims.members.first().context("there is no victim")?;
    let other = cluster.others(victim)[0];
    while !is_over() {
        cluster.members[victim].process.check_alive()?;
        cluster.members[victim].process.kill().await?;
        let missed = write_past_log(cluster.client(other), &is_over).await;
        cluster.members[victim].process.start(FailPoints::None)?;
        ensure!(missed > 0, "no write went through while {} was dead", cluster.members[victim].name);
        sleep(SNAPSHOT_PERIOD).await;
    }
    Ok(())
}

/// Writes until a member that is away needs a snapshot, or until `is_over`. Returns the number of writes.
pub async fn write_past_log(client: &Client, is_over: impl Fn() -> bool + Sync) -> usize {
    let write_share = || async {
        let mut missed = 0;
        while missed < MISSED_WRITES / WRITERS && !is_over() {
            let put = PutRequest { key: "missed".into(), ..PutRequest::default() };
            missed += usize::from(client.put(put).await.is_ok());
        }
        missed
    };
    join_all((0..WRITERS).map(|_| write_share())).await.into_iter().sum()
}
