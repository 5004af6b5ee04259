//! `trireme migrate`: moves a running Kubernetes cluster to Trireme, and back.

use std::path::Path;

use anyhow::{Result, anyhow, bail, ensure};
use clap::{Args, FromArgMatches};
use jiff::Timestamp;
use trireme_admin::snapshot;
use trireme_apiserver::Encryption;
use trireme_machine::{
    commands::{export, import},
    services::remove,
};
use trireme_migrate::{
    check,
    control_plane::ControlPlane,
    copy::{self, Copied, Destination},
    served_api::ServedApi,
};
use trireme_output::{say, shell_word};
use trireme_transport::certificates::{create_private_dir, partial};

use crate::{
    cli::{self, MasterArgs, MigrateArgs, MigrateCommand, MigrateSnapshotArgs},
    master,
    settings::{file::with_config_file, store_size},
    shutdown,
};

pub async fn run(args: MigrateArgs, now: Timestamp) -> Result<()> {
    let names = cli::setting_names();
    match args.command {
        MigrateCommand::Check(args) => check::run(args, &names.master, now).await,
        MigrateCommand::Import(args) => import::run(*args, &names, load_settings, shutdown::on_signals()?).await,
        MigrateCommand::Snapshot(args) => save_snapshot(args, &names.master, now).await,
        MigrateCommand::Export(args) => export::run(args).await,
    }
}

fn load_settings(file: &Path) -> Result<Destination> {
    let definition = MasterArgs::augment_args(clap::Command::new("master").args_override_self(true));
    let arguments =
        with_config_file(vec!["master".into(), "--config".into(), file.into()], &definition, 1).map_err(without_place)?;
    let settings = MasterArgs::from_arg_matches(&definition.try_get_matches_from(arguments)?)?.settings;
    Ok(Destination {
        encryption: master::check_settings(&settings)?.encryption,
        api: ServedApi::new(&settings.api_switches)?,
        token_keys: Vec::new(),
        store_limit_bytes: store_size::limit_bytes(settings.store_size_limit),
    })
}

/// An error about a value starts with a line of the settings file, which the user has never seen.
fn without_place(error: anyhow::Error) -> anyhow::Error {
    let text = format!("{error:#}");
    let reason = text.split_once(": line ").and_then(|(_, rest)| rest.split_once(": ")).map_or(&*text, |(_, reason)| reason);
    anyhow!("{}", reason.trim_end())
}

async fn save_snapshot(args: MigrateSnapshotArgs, setting_names: &[String], now: Timestamp) -> Result<()> {
    let MigrateSnapshotArgs { file, cluster, api_switches, copy } = args;
    ensure!(!file.exists(), "{} exists; choose another name", file.display());
    let cluster = cluster.connect().await?;
    let old = ControlPlane::read(&cluster).await?;
    let translation = old.translate(setting_names);
    let destination = Destination {
        api: ServedApi::new(&translation.api_switches(&api_switches))?,
        encryption: Encryption::default(),
        token_keys: old.token_keys,
        store_limit_bytes: None,
    };
    let work = partial(&file.with_extension("state"));
    remove(&work)?;
    create_private_dir(&work)?;
    let saving = async {
        let Copied { state, objects, revision } = copy::copy(&cluster, destination, copy, &work.join("copy"), now).await?;
        let path = file.clone();
        trireme_system::spawn_blocking(move || snapshot::export(&state, &path, now)).await??;
        say!("{} has {objects} objects of revision {revision}.", file.display());
        anyhow::Ok(())
    };
    let saved = shutdown::on_signals()?.run_until_cancelled(saving).await;
    remove(&work)?;
    saved.unwrap_or_else(|| bail!("interrupted"))?;
    say!("Masters that stand in for the old control plane need its CA, and these settings:\n");
    for (name, value) in translation.settings {
        say!("  --{name}={}", shell_word(&value));
    }
    Ok(())
}
