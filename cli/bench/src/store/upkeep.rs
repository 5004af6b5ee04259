//! Compacts and snapshots the store continuously while a load runs, to measure how much that delays the load.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Error, Result, ensure};
use tonic::Code;
use trireme_etcd::proto::etcdserverpb::{CompactionRequest, SnapshotRequest, StatusRequest};
use trireme_output::remark;

use super::target::{Recipients, TargetStore};
use crate::measure::load::Measurement;

/// How much upkeep was done while the load ran.
#[derive(Default)]
struct Progress {
    compactions: AtomicU64,
    snapshot_bytes: AtomicU64,
}

/// Runs `load` while the store is compacted and snapshotted.
///
/// # Errors
/// When a compaction or snapshot fails, or the load ended before there was one of each.
pub async fn run_with_upkeep(target: &TargetStore, load: impl Future<Output = Result<Measurement>>) -> Result<Measurement> {
    // The first compaction can take longer than the load, because it deletes the history of all loads before.
    compact_once(target).await.context("compaction")?;
    let done = Progress::default();
    let measurement = tokio::select! {
        measurement = load => measurement?,
        error = compact(target, &done.compactions) => return Err(error),
        error = snapshot(target, &done.snapshot_bytes) => return Err(error),
    };
    let compactions = done.compactions.into_inner();
    let bytes = done.snapshot_bytes.into_inner();
    ensure!(compactions > 0 && bytes > 0, "the load ended before a compaction and a snapshot; use more --seconds");
    remark!("{}: {compactions} compactions and {} MiB of snapshots during the load", target.name, bytes >> 20);
    Ok(measurement)
}

/// Compacts to the newest revision repeatedly, until that fails.
async fn compact(target: &TargetStore, done: &AtomicU64) -> Error {
    loop {
        match compact_once(target).await {
            Ok(()) => done.fetch_add(1, Ordering::Relaxed),
            Err(error) => return error.context("compaction"),
        };
    }
}

async fn compact_once(target: &TargetStore) -> Result<()> {
    let status = target.maintenance(0).status(StatusRequest {}).await?.into_inner();
    let revision = status.header.context("the status has no header")?.revision;
    let request = CompactionRequest { revision, physical: true };
    match target.key_value(Recipients::All, 0).compact(request).await {
        // Nothing was written since the last compaction.
        Err(status) if status.code() == Code::OutOfRange => Ok(()),
        other => Ok(other.map(|_| ())?),
    }
}

/// Takes snapshots from all members in turn, until that fails.
async fn snapshot(target: &TargetStore, bytes: &AtomicU64) -> Error {
    let mut member = 0;
    loop {
        if let Err(error) = snapshot_once(target, member, bytes).await {
            return error.context("snapshot");
        }
        member += 1;
    }
}

async fn snapshot_once(target: &TargetStore, member: usize, bytes: &AtomicU64) -> Result<()> {
    let mut chunks = target.maintenance(member).snapshot(SnapshotRequest {}).await?.into_inner();
    while let Some(chunk) = chunks.message().await? {
        bytes.fetch_add(chunk.blob.len() as u64, Ordering::Relaxed);
    }
    Ok(())
}
