//! `trireme upgrade`: takes a new binary to all machines, or goes back to the one before.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use futures::{StreamExt, TryStreamExt, stream};
use trireme_admin::snapshot::{
    Existing, {self},
};
use trireme_output::say;
use trireme_primitives::{
    clock::{Clock, SystemClock},
    plural::counted,
};
use trireme_transport::certificates::create_private_folder;

use crate::{
    binary,
    cluster::{CONCURRENT_MACHINES, Cluster},
    control::{client::MachineClient, messages::Change},
    settings::{
        SNAPSHOT_FOLDER, {self},
    },
    snapshots,
};

/// With fewer, the restart of one ends the quorum.
const MASTERS_FOR_NO_PAUSE: usize = 3;

#[derive(Debug, Args)]
pub struct UpgradeArgs {
    /// The new binary. If the machines have different CPU architectures, give one binary for each architecture.
    #[arg(value_name = "FILE", required_unless_present = "back")]
    pub files: Vec<PathBuf>,
    /// Roll back: restore the previous binary on the machines that the last upgrade reached.
    #[arg(long, conflicts_with = "files")]
    pub back: bool,
}

struct NewBinary {
    file: PathBuf,
    digest: String,
}

pub async fn run(args: &UpgradeArgs) -> Result<()> {
    let cluster = Cluster::connect()?;
    if args.back {
        return cluster.exclusively(go_back(&cluster)).await;
    }
    let mut by_processor = BTreeMap::new();
    for file in &args.files {
        let processor = binary::processor(file)?;
        let new = NewBinary { file: file.clone(), digest: binary::digest(file).await? };
        ensure!(by_processor.insert(processor, new).is_none(), "two of the files are for {processor}; specify only one");
    }
    cluster.exclusively(upgrade(&cluster, &by_processor)).await
}

async fn upgrade(cluster: &Cluster, by_processor: &BTreeMap<&str, NewBinary>) -> Result<()> {
    let survey = cluster.survey().await?;
    let all: Vec<MachineClient> = survey.iter().map(|(client, _)| client.clone()).collect();
    let mut outdated = Vec::new();
    for (client, statuses) in survey {
        let processor = statuses.first().map_or("", |status| &status.processor);
        let name = &client.machine.name;
        let new = by_processor.get(processor);
        let new = new.with_context(|| format!("{name} has an {processor} CPU; also specify a binary for that architecture"))?;
        if statuses.iter().any(|status| status.digest != new.digest) {
            outdated.push((client, new));
        }
    }
    if !outdated.is_empty() {
        save_snapshot(cluster).await?;
        let send = async |(client, new): &(MachineClient, &NewBinary)| {
            let sent = client.send_binary(&new.file, &new.digest).await;
            sent.with_context(|| format!("nothing was upgraded, because of {}", client.machine.name))
        };
        let versions: Vec<String> = stream::iter(&outdated).map(send).buffered(CONCURRENT_MACHINES).try_collect().await?;
        say!("{} runs on each of {}.", versions[0], counted(outdated.len(), "machine"));
        if all.iter().filter(|client| client.machine.role.has_master()).count() < MASTERS_FOR_NO_PAUSE {
            say!("With fewer than {MASTERS_FOR_NO_PAUSE} masters, the API pauses while one restarts. Pods keep running.");
        }
        let rolled =
            cluster.roll(outdated.into_iter().map(|(client, _)| client).collect(), &Change::RunNext, "is upgraded").await;
        rolled.map_err(|fault| anyhow::anyhow!("{fault:#}; run this again to continue, or `trireme upgrade --back`"))?;
    }
    say!("The machines that have joined run this binary.");
    let unmanaged = cluster.unmanaged(&all).await?;
    if !unmanaged.is_empty() {
        say!("You must upgrade the machines that were set up manually: {}.", unmanaged.join(", "));
    }
    Ok(())
}

async fn save_snapshot(cluster: &Cluster) -> Result<()> {
    create_private_folder(Path::new(SNAPSHOT_FOLDER))?;
    let name = snapshots::file_name("before-upgrade", &settings::own_cluster_id()?, SystemClock.now());
    snapshot::save(&cluster.etcd, &Path::new(SNAPSHOT_FOLDER).join(name), Existing::Replace).await
}

async fn go_back(cluster: &Cluster) -> Result<()> {
    let survey = cluster.survey().await?.into_iter();
    let upgraded = survey.filter(|(_, statuses)| statuses.iter().any(|status| status.has_previous));
    let upgraded: Vec<MachineClient> = upgraded.map(|(client, _)| client).collect();
    if upgraded.is_empty() {
        say!("No machine has an earlier binary to go back to.");
        return Ok(());
    }
    cluster.roll(upgraded, &Change::RunPrevious, "runs its earlier binary").await
}
