//! `trireme snapshot save`: streams a snapshot from one master into a file.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result};
use jiff::Timestamp;
use trireme_etcd::proto::etcdserverpb::SnapshotRequest;
use trireme_output::say;
use trireme_storage::{
    portable::{Description, PortableSnapshot},
    state_machine::StateMachine,
};

use super::{
    args::SaveArgs,
    snapshot_file::{Existing, PartialFile},
};
use crate::etcd_client::EtcdClient;

/// Limits the wait for each chunk of the snapshot.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
const CHUNK_BYTES: usize = 1 << 20;

pub async fn run(args: SaveArgs) -> Result<()> {
    let existing = if args.force { Existing::Replace } else { Existing::Refuse };
    save(args.cluster.select()?.client(), &args.file, existing).await
}

/// Saves the store of a running cluster, and prints what the file holds.
pub async fn save(client: &EtcdClient, file: &Path, existing: Existing) -> Result<()> {
    let mut partial = PartialFile::create(file, existing)?;
    // This master has every write that was acknowledged before the command.
    let master = client.connect_to_any().await?;
    let mut chunks = master.call(CHUNK_TIMEOUT, master.maintenance().snapshot(SnapshotRequest {})).await?;
    let mut remaining = None;
    while remaining != Some(0) {
        let next = tokio::time::timeout(CHUNK_TIMEOUT, chunks.message()).await;
        let next = next.with_context(|| format!("{} stopped sending", master.name))?;
        let Some(chunk) = next.map_err(|status| master.refusal(&status))? else { break };
        remaining = Some(chunk.remaining_bytes);
        partial.write(&chunk.blob)?;
    }
    let description = trireme_system::spawn_blocking(move || partial.finish()).await??;
    say!(
        "{} holds the store at revision {}: {} keys, saved from {}.",
        file.display(),
        description.manifest.revision,
        description.keys,
        master.name
    );
    Ok(())
}

/// Saves a state that this process has open. Blocks.
pub fn export(state: &StateMachine, file: &Path, now: Timestamp) -> Result<Description> {
    let mut partial = PartialFile::create(file, Existing::Replace)?;
    let mut snapshot = PortableSnapshot::taken_at(state.begin_snapshot()?, now.as_millisecond().try_into().ok())?;
    while let Some(chunk) = snapshot.read(CHUNK_BYTES)? {
        partial.write(&chunk)?;
    }
    partial.finish()
}
