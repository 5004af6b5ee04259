//! `trireme store compact`: deletes the history before a revision.

use std::time::Duration;

use anyhow::Result;
use trireme_etcd::proto::etcdserverpb::CompactionRequest;
use trireme_output::say;

use super::args::CompactArgs;

const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(args: &CompactArgs) -> Result<()> {
    let master = args.cluster.select()?.client().connect_to_any().await?;
    let revision = match args.revision {
        Some(revision) => revision,
        None => master.linearizable_revision().await?,
    };
    let compaction = CompactionRequest { revision, physical: true };
    master.call(COMPACTION_TIMEOUT, master.key_values().compact(compaction)).await?;
    say!("Compacted: revisions before {revision} can no longer be read.");
    Ok(())
}
