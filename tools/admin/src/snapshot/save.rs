//! `trireme snapshot save`: streams a snapshot from one master into a file.

use std::time::Duration;

use anyhow::{Context, Result};
use trireme_etcd::proto::etcdserverpb::SnapshotRequest;
use trireme_output::say;

use super::{
    args::SaveArgs,
    snapshot_file::{Existing, PartialFile},
};

/// Limits the wait for each piece of the snapshot.
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(args: SaveArgs) -> Result<()> {
    let existing = if args.force { Existing::Replace } else { Existing::Refuse };
    let cluster = args.cluster.select()?;
    let mut partial = PartialFile::create(&args.file, existing)?;
    // This master has every write that was acknowledged before the command.
    let master = cluster.client().connect_to_any().await?;
    let mut pieces = master.answer(PIECE_TIMEOUT, master.maintenance().snapshot(SnapshotRequest {})).await?;
    let mut remaining = None;
    while remaining != Some(0) {
        let next = tokio::time::timeout(PIECE_TIMEOUT, pieces.message()).await;
        let next = next.with_context(|| format!("{} stopped sending", master.name))?;
        let Some(piece) = next.map_err(|status| master.refusal(&status))? else { break };
        remaining = Some(piece.remaining_bytes);
        partial.write(&piece.blob)?;
    }
    let description = tokio::task::spawn_blocking(move || partial.finish()).await??;
    say!(
        "{} holds the store at revision {}: {} keys, saved from {}.",
        args.file.display(),
        description.manifest.revision,
        description.keys,
        master.name
    );
    Ok(())
}
