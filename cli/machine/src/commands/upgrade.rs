//! `trireme upgrade`: takes a new binary to all machines, or goes back to the one before.

use std::{collections::BTreeMap, path::PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use futures::{StreamExt, stream};
use tokio_util::sync::CancellationToken;
use trireme_output::say;
use trireme_primitives::plural::counted;

use crate::{
    binary,
    cluster::{CONCURRENT_MACHINES, Cluster, Survey},
    control::messages::Pending,
    control::{client::MachineClient, messages::Change},
    description::Role,
    snapshots::{self, Occasion},
};

/// Earlier releases would take a tie-breaker for a master.
const FIRST_WITH_TIE_BREAKERS: &str = "0.4.0";

#[derive(Debug, Args)]
pub struct UpgradeArgs {
    /// The new binary. If the machines have different CPU architectures, give one binary for each architecture.
    #[arg(value_name = "FILE", required_unless_present = "back")]
    pub files: Vec<PathBuf>,
    /// Roll back: restore the previous binary on the machines that the last upgrade reached.
    #[arg(long, conflicts_with = "files")]
    pub back: bool,
    /// Accept a binary that is older than the one that the machines run. It may be unable to read their data.
    #[arg(long, conflicts_with = "back")]
    pub allow_downgrade: bool,
}

struct NewBinary {
    file: PathBuf,
    digest: String,
}

pub async fn run(args: &UpgradeArgs, interrupt: CancellationToken) -> Result<()> {
    let cluster = Cluster::connect()?;
    if args.back {
        return cluster.until_interrupted(&interrupt, go_back(&cluster)).await;
    }
    cluster.until_interrupted(&interrupt, upgrade(&cluster, args)).await
}

async fn read_binaries(files: &[PathBuf]) -> Result<BTreeMap<&'static str, NewBinary>> {
    let mut by_processor = BTreeMap::new();
    for file in files {
        let processor = binary::processor(file)?;
        let new = NewBinary { file: file.clone(), digest: binary::digest(file).await? };
        ensure!(by_processor.insert(processor, new).is_none(), "two of the files are for {processor}; specify only one");
    }
    Ok(by_processor)
}

async fn upgrade(cluster: &Cluster, args: &UpgradeArgs) -> Result<()> {
    let by_processor = read_binaries(&args.files).await?;
    say!("Asking the machines which binary they run.");
    let survey = cluster.survey().await?;
    // If the binary does not run, the machines say why.
    if let Some(new) = by_processor.get(std::env::consts::ARCH)
        && let Ok(version) = binary::version_of(&new.file).await
    {
        check_version(&survey, &version, args.allow_downgrade)?;
    }
    let mut outdated = Vec::new();
    for (client, statuses) in &survey.responding {
        let processor = statuses.first().map_or("", |status| &status.processor);
        let name = &client.machine.name;
        let new = by_processor.get(processor);
        let new = new.with_context(|| format!("{name} has an {processor} CPU; also specify a binary for that architecture"))?;
        if statuses.iter().any(|status| status.digest != new.digest) {
            outdated.push((client.clone(), new));
        }
    }
    let skipped = survey.announce_skipped(&cluster.own.name)?;
    if !outdated.is_empty() {
        send_binaries(&outdated).await?;
        snapshots::save_from_cluster(Occasion::BeforeUpgrade, &cluster.etcd).await?;
        let machines = outdated.into_iter().map(|(client, _)| client).collect();
        let rolled = cluster.roll(machines, &skipped, &Change::RunNext, "is upgraded").await;
        rolled.map_err(|fault| anyhow!("{fault:#}; run this again to continue, or `trireme upgrade --back`"))?;
    }
    say!("The machines that {} run this binary.", if skipped.is_empty() { "have joined" } else { "respond" });
    leave_to_masters(cluster, &survey).await;
    cluster.name_unmanaged("upgrade").await
}

fn check_version(survey: &Survey, new: &str, allows_downgrade: bool) -> Result<()> {
    check_knows_all_roles(survey, new)?;
    for (client, statuses) in &survey.responding {
        for status in statuses {
            ensure!(
                allows_downgrade || !binary::is_older(new, &status.version),
                "that is trireme {new}, and {} runs {}; to undo the last upgrade, use --back, or else add --allow-downgrade",
                client.machine.name,
                status.version
            );
        }
    }
    Ok(())
}

fn check_knows_all_roles(survey: &Survey, version: &str) -> Result<()> {
    let Some(tie_breaker) = survey.machines().find(|client| client.machine.role == Role::TieBreaker) else { return Ok(()) };
    let name = &tie_breaker.machine.name;
    ensure!(
        !binary::is_older(version, FIRST_WITH_TIE_BREAKERS),
        "trireme {version} has no tie-breakers; run `trireme node remove {name}` first"
    );
    Ok(())
}

/// Each machine checks that its binary runs there, and accepts its settings.
async fn send_binaries(outdated: &[(MachineClient, &NewBinary)]) -> Result<()> {
    say!("Sending the binary to {}.", counted(outdated.len(), "machine"));
    let send = async |(client, new): &(MachineClient, &NewBinary)| {
        let name = &client.machine.name;
        let sent = client.send_binary(binary::as_body(&new.file).await?, &new.digest).await;
        let version = sent.with_context(|| format!("nothing was upgraded, because of {name}"))?;
        anyhow::Ok(format!("{version} runs on {name}"))
    };
    let mut results = stream::iter(outdated).map(send).buffer_unordered(CONCURRENT_MACHINES).enumerate();
    while let Some((index, result)) = results.next().await {
        say!("[{}/{}] {}.", index + 1, outdated.len(), result?);
    }
    Ok(())
}

/// Has the masters give their binary to the machines that were skipped, and to those for which an earlier attempt has failed.
async fn leave_to_masters(cluster: &Cluster, survey: &Survey) {
    for (MachineClient { machine, .. }, _) in &survey.silent {
        let name = &machine.name;
        match cluster.defer(name, &Pending::of_binary()).await {
            Ok(()) => say!("{name} gets the masters' binary when it responds again."),
            Err(_) => say!("{name} keeps its binary. Run this command again when it responds."),
        }
    }
    for (client, _) in survey.responding.iter().filter(|(client, _)| client.pending.is_some()) {
        let _status_shows_the_failure = cluster.defer(&client.machine.name, &Pending::of_binary()).await;
    }
}

async fn go_back(cluster: &Cluster) -> Result<()> {
    let survey = cluster.survey().await?;
    let mut upgraded = Vec::new();
    for (client, statuses) in &survey.responding {
        for version in statuses.iter().filter_map(|status| status.previous_version.as_deref()) {
            check_knows_all_roles(&survey, version)?;
        }
        if statuses.iter().any(|status| status.has_previous) {
            upgraded.push(client.clone());
        }
    }
    if upgraded.is_empty() {
        say!("No machine has an earlier binary to go back to.");
        return Ok(());
    }
    let skipped = survey.announce_skipped(&cluster.own.name)?;
    cluster.roll(upgraded, &skipped, &Change::RunPrevious, "runs its earlier binary").await?;
    leave_to_masters(cluster, &survey).await;
    Ok(())
}
