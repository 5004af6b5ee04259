//! `trireme migrate check`: lists what would be refused, ignored or different on Trireme, and changes nothing.
//!
//! Objects go through the API server's own decoding and validation ([`validation`]), and Ingresses through the gateway's own planner
//! ([`ingresses`]). Only [`components`] has tables, about the programs that Trireme replaces.

mod checker;
mod components;
mod ingresses;
mod manifests;
mod report;
mod validation;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use jiff::Timestamp;
use trireme_kinds::names::BuiltIn;
use trireme_localcluster::api_switches::ApiSwitches;
use trireme_output::OutputFormat;

use self::{checker::Checker, validation::Origin};
use crate::{
    control_plane::ControlPlane,
    finding::{Finding, Level},
    inventory::Inventory,
    old_cluster::OldClusterArgs,
    reader,
    served_api::ServedApi,
};

#[derive(Debug, Args)]
pub struct CheckArgs {
    #[command(flatten)]
    pub cluster: OldClusterArgs,
    /// Check manifests instead of a cluster: a file, a directory with all below it, or `-` for the standard input. May be given
    /// more than once.
    #[arg(short, long, value_name = "PATH", conflicts_with_all = ["kubeconfig", "context"])]
    pub filename: Vec<PathBuf>,
    #[command(flatten)]
    pub api_switches: ApiSwitches,
    /// Exit with 1 if a finding has this level, or a more important one.
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = Level::Refused)]
    pub fail_on: Level,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

/// `setting_names` lists the settings that `trireme master` accepts.
pub async fn run(args: CheckArgs, setting_names: &[String], now: Timestamp) -> Result<()> {
    let checker = if args.filename.is_empty() {
        check_cluster(&args, setting_names, now).await?
    } else {
        let mut checker = Checker::new(ServedApi::new(&args.api_switches)?, Origin::Manifest, now);
        manifests::check(&args.filename, &mut checker)?;
        checker
    };
    let objects = checker.objects;
    let findings = checker.finish();
    report::print(objects, &findings, args.output)?;
    let failing = findings.iter().filter(|finding| finding.level <= args.fail_on).count();
    ensure!(failing == 0, "the check has failed because of {failing} of its findings");
    Ok(())
}

async fn check_cluster(args: &CheckArgs, setting_names: &[String], now: Timestamp) -> Result<Checker> {
    let cluster = args.cluster.connect().await?;
    let control_plane = ControlPlane::read(&cluster).await?;
    let translation = control_plane.translate(setting_names);
    let mut checker = Checker::new(ServedApi::new(&translation.api_switches(&args.api_switches))?, Origin::Cluster, now);
    checker.api_servers = control_plane.api_servers.iter().map(|server| server.ip()).collect();
    checker.findings = translation.findings;
    for setting in translation.missing {
        let remedy = format!("Give the import `--set {setting}=RANGE`.");
        checker.findings.push(Finding::new(Level::Unchecked, "the control plane", format!("its {setting} is unknown"), remedy));
    }
    let mut inventory = Inventory::take(&cluster, &checker.api.registry).await?;
    for crd in &inventory.unserved_crds {
        checker.findings.push(Finding::new(
            Level::Refused,
            format!("CustomResourceDefinition {crd}"),
            "it serves no version, so its objects cannot be read",
            "Serve a version, delete the CRD, or import with --drop-unknown.",
        ));
    }
    inventory.collections.sort_by_key(|collection| !collection.is(BuiltIn::Ingresses));
    let expected_objects = inventory.estimate(&cluster).await.objects;
    reader::visit(&cluster, &inventory, expected_objects, checker).await
}
