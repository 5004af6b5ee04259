//! `trireme zones check`: says what would not survive the loss of each zone. It only reads.

use anyhow::{Context, Result, bail};
use clap::Args;
use kube::Client;
use trireme_output::{OutputFormat, say};
use trireme_primitives::plural::counted;
use trireme_scheduler::risks::{Cluster, ZoneReport};

use crate::{api_args::ApiArgs, listing::list};

#[derive(Debug, Args)]
pub struct CheckArgs {
    #[command(flatten)]
    pub api: ApiArgs,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

pub async fn run(args: CheckArgs) -> Result<()> {
    let reports = read_cluster(&args.api.connect().await?).await?.reports();
    match args.output {
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&reports)?),
        OutputFormat::Table => {
            for report in &reports {
                print(report);
            }
        }
    }
    if reports.is_empty() {
        bail!("no node and no master has a zone");
    }
    match reports.iter().filter(|report| !report.risks.is_empty()).count() {
        0 => Ok(()),
        zones => bail!("the loss of {} would cause an outage", counted(zones, "zone")),
    }
}

/// Prints what would not survive the loss of one zone.
pub async fn print_zone(client: &Client, zone: &str) -> Result<()> {
    for report in read_cluster(client).await?.reports() {
        if report.zone == zone {
            print(&report);
        }
    }
    Ok(())
}

async fn read_cluster(client: &Client) -> Result<Cluster> {
    Ok(Cluster {
        nodes: list(client).await?,
        pods: list(client).await?,
        claims: list(client).await?,
        volumes: list(client).await?,
        namespaces: list(client).await?,
        zones: list(client).await.context("the masters do not track zones if `zone-failover` is disabled")?,
    })
}

fn print(report: &ZoneReport) {
    match report.risks.len() {
        0 => say!("{}: everything survives its loss", report.zone),
        risks => say!("{}: {} if it is lost", report.zone, counted(risks, "problem")),
    }
    for risk in &report.risks {
        say!("  {}: {}", risk.subject, risk.message);
    }
    if let Some(why) = &report.slow_failover {
        say!("  note: {why}");
    }
}
